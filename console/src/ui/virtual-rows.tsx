/** A virtualized list, which renders only the visible rows. */
import type { HTMLAttributes, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

export const ROW_PX = 32;
const MARGIN_ROWS = 12;
/** Browsers limit an element's height to between 17 and 33 million pixels. A longer list is shifted within an
 * element of this height, so that row n is at n * ROW_PX - shift_px. */
const HEIGHT_MAX_PX = 8_000_000;
/** The scroll position is corrected when it has drifted this far from its proportional position. */
const DRIFT_MAX_PX = 100_000;

interface Sight {
    top_px: number;
    shift_px: number;
    height_px: number;
}

/** Returns the scroll position at which the list's pixel `first_px` is at the top of the viewport. */
function topOf(first_px: number, rows_px: number, height_px: number): number {
    if (rows_px <= HEIGHT_MAX_PX) {
        return first_px;
    }
    return Math.round((first_px / (rows_px - height_px)) * (HEIGHT_MAX_PX - height_px));
}

function firstOf(top_px: number, rows_px: number, height_px: number): number {
    return rows_px <= HEIGHT_MAX_PX
        ? top_px
        : Math.round((top_px / (HEIGHT_MAX_PX - height_px)) * (rows_px - height_px));
}

export interface Scroller {
    /** Scrolls a row into view if necessary. */
    show: (row: number) => void;
    pageRows: () => number;
}

export function VirtualRows(props: {
    count: number;
    row: (number: number) => JSX.Element | null;
    scroller: { current: Scroller | null };
    attributes: HTMLAttributes<HTMLDivElement>;
}): JSX.Element {
    const element = useRef<HTMLDivElement>(null);
    const sight = useRef<Sight>({ top_px: 0, shift_px: 0, height_px: 640 });
    const [, draw] = useState(0);
    const rows_px = props.count * ROW_PX;

    const moveTo = (first_px: number): void => {
        const list = element.current;
        if (list !== null) {
            const height_px = list.clientHeight;
            const limited_px = Math.max(0, Math.min(first_px, rows_px - height_px));
            const top_px = topOf(limited_px, rows_px, height_px);
            sight.current = { top_px, shift_px: limited_px - top_px, height_px };
            list.scrollTop = top_px;
            draw((count) => count + 1);
        }
    };
    /** A small scroll moves the rows by the same distance. A large one jumps to the proportional position in the
     * list. */
    const look = (): void => {
        const list = element.current;
        if (list === null) {
            return;
        }
        const { scrollTop: top_px, clientHeight: height_px } = list;
        const before = sight.current;
        const is_far = Math.abs(top_px - before.top_px) > 3 * height_px;
        const first_px = is_far ? firstOf(top_px, rows_px, height_px) : top_px + before.shift_px;
        const is_at_end = top_px <= 0 || top_px >= HEIGHT_MAX_PX - height_px - 1;
        const drift_px = Math.abs(topOf(first_px, rows_px, height_px) - top_px);
        if (rows_px > HEIGHT_MAX_PX && (drift_px > DRIFT_MAX_PX || (is_at_end && drift_px > 0))) {
            moveTo(first_px);
            return;
        }
        sight.current = { top_px, shift_px: rows_px > HEIGHT_MAX_PX ? first_px - top_px : 0, height_px };
        draw((count) => count + 1);
    };
    const latest_look = useRef(look);
    latest_look.current = look;
    useLayoutEffect(() => {
        const list = element.current;
        if (list === null) {
            return undefined;
        }
        const observer = new ResizeObserver(() => latest_look.current());
        observer.observe(list);
        return () => observer.disconnect();
    }, []);
    const is_long = rows_px > HEIGHT_MAX_PX;
    useLayoutEffect(() => {
        if (is_long) {
            moveTo(sight.current.top_px + sight.current.shift_px);
        }
    }, [rows_px, is_long]);

    const { top_px, shift_px, height_px } = sight.current;
    const first_px = top_px + shift_px;
    props.scroller.current = {
        pageRows: () => Math.max(1, Math.floor(sight.current.height_px / ROW_PX) - 1),
        show: (row) => {
            const now_px = sight.current.top_px + sight.current.shift_px;
            const visible_px = sight.current.height_px;
            const wanted_px = row * ROW_PX;
            if (wanted_px < now_px) {
                moveTo(wanted_px);
            } else if (wanted_px + ROW_PX > now_px + visible_px) {
                moveTo(wanted_px + ROW_PX - visible_px);
            }
        },
    };

    const first = Math.max(0, Math.floor(first_px / ROW_PX) - MARGIN_ROWS);
    const last = Math.min(props.count, Math.ceil((first_px + height_px) / ROW_PX) + MARGIN_ROWS);
    const rows: JSX.Element[] = [];
    for (let number = first; number < last; number++) {
        const row = props.row(number);
        if (row !== null) {
            rows.push(
                <div key={number} class="place" role="presentation" style={{ top: `${number * ROW_PX - shift_px}px` }}>
                    {row}
                </div>,
            );
        }
    }
    return (
        <div {...props.attributes} ref={element} data-focus onScroll={look}>
            <div role="presentation" class="room" style={{ height: `${Math.min(rows_px, HEIGHT_MAX_PX)}px` }}>
                {rows}
            </div>
        </div>
    );
}
