/** Shows the keys as a tree, with support for keyboards and screen readers. */
import type { JSX } from "preact";
import { useEffect, useMemo, useReducer, useRef, useState } from "preact/hooks";

import { type Bytes, toQuery, toName } from "../api/bytes";
import { ApiError, get } from "../api/client";
import type { KeyPage } from "../api/types";
import { typeName } from "../collections/members";
import { bytes, duration } from "../format";
import { AGAIN_MS, asApiError, useNow } from "../ui/hooks";
import { Button, Empty, Failure, Icon } from "../ui/parts";
import { type Scroller, VirtualRows } from "../ui/virtual-rows";
import { useDatabase } from "./database";
import { type Entry, restOf, type Row, Tree } from "./tree";

const PAGE_KEYS = 500;
/** The maximum number of rows whose sizes are refreshed at once. */
const REFRESHED = 4;

/** Converts a filter to a glob pattern. Without `*`, the filter is a literal substring, even in cart[7] or hash?x.
 * With `*`, it must match the whole key, and `*` matches any text. */
export function patternOf(filter: string): string {
    const text = filter.replace(/[\\?[\]]/g, "\\$&");
    return filter.includes("*") ? text : `*${text}*`;
}

/** Returns the prefix before the first `*`, which limits the range of keys to scan. */
export function beginOf(filter: string): string {
    return filter.includes("*") ? (filter.split("*")[0] ?? "") : "";
}

/** Nodes of early releases cannot list only folders. The folders then arrive with the pages of keys. */
function withoutFolders(error: unknown): KeyPage {
    if (error instanceof ApiError && error.status === 400) {
        return { entries: [], next: null };
    }
    throw error;
}

function makeTree(
    scope: Record<string, string>,
    filter: string,
    delimiter: string,
    opened: string[],
    changed: () => void,
): Tree {
    const is_filtered = filter !== "";
    return new Tree({
        delimiter: is_filtered ? "" : delimiter,
        takes_new: !is_filtered,
        changed,
        opened,
        load: (prefix, after, folders_only) => {
            const page = get<KeyPage>("keys", {
                ...scope,
                prefix: is_filtered ? beginOf(filter) : prefix,
                limit: String(PAGE_KEYS),
                ...(is_filtered ? { match: patternOf(filter) } : {}),
                ...(is_filtered || delimiter === "" ? {} : { delimiter }),
                ...(after === "" ? {} : { after }),
                ...(folders_only ? { folders_only: "1" } : {}),
            });
            return folders_only ? page.catch(withoutFolders) : page;
        },
    });
}

/** Returns a tree whose changes render the calling component again.
 * A new `round` reloads it, and nothing is read while `round` is null. */
export function useTree(
    project: string,
    filter: string,
    delimiter: string,
    round: number | null,
    chosen: Bytes | null,
): Tree {
    const [, draw] = useReducer<number, undefined>((count) => count + 1, 0);
    const before = useRef<{ view: string; tree: Tree } | null>(null);
    const database = useDatabase();
    const view = JSON.stringify([project, filter, delimiter]);
    const tree = useMemo(() => {
        const opened = before.current?.view === view ? before.current.tree.opened : [];
        return makeTree({ project, ...database }, filter, delimiter, opened, () => draw(undefined));
    }, [view, round]);
    before.current = { view, tree };
    const chosen_id = chosen === null ? null : toQuery(chosen);
    useEffect(() => {
        if (round === null) {
            return;
        }
        const is_read = tree.root.state === "idle" ? Promise.resolve() : tree.more(tree.root);
        void is_read.then(() => (chosen === null ? undefined : tree.reveal(chosen)));
    }, [tree, chosen_id]);
    useEffect(() => {
        if (tree.root.state !== "failed") {
            return undefined;
        }
        const timer = setTimeout(() => void tree.more(tree.root), AGAIN_MS);
        return () => clearTimeout(timer);
    }, [tree, tree.root.state]);
    return tree;
}

function More({ row, retry }: { row: Row; retry: () => void }): JSX.Element {
    const { state, depth } = row.within;
    return (
        <div class="row more" role="treeitem" aria-level={depth + 1} style={{ "--depth": depth }}>
            {state === "failed" ? (
                <Button class="quiet" onClick={retry}>
                    Cannot load the remaining keys. Try again
                </Button>
            ) : (
                <span class="name">Reading…</span>
            )}
        </div>
    );
}

function nameOf(entry: Entry, row: Row): string {
    const rest = restOf(entry.name, row.within.prefix);
    return rest.length === 0 ? toName(entry.name) : toName(rest);
}

interface RowProps {
    row: Row;
    entry: Entry;
    id: string;
    is_active: boolean;
    is_chosen: boolean;
    is_open: boolean;
    now: number;
    onPick: () => void;
}

function KeyRow({ row, entry, id, is_active, is_chosen, is_open, now, onPick }: RowProps): JSX.Element {
    const is_folder = entry.folder !== null;
    const left_ms = entry.expires_at_ms === null ? null : entry.expires_at_ms - now;
    return (
        <div
            id={id}
            class={`row ${is_active ? "active" : ""} ${is_chosen ? "chosen" : ""}`}
            role="treeitem"
            aria-level={row.within.depth + 1}
            aria-expanded={is_folder ? is_open : undefined}
            aria-selected={is_chosen}
            style={{ "--depth": row.within.depth }}
            title={toName(entry.name)}
            onClick={onPick}
        >
            <span class={`twist ${is_open ? "open" : ""}`}>{is_folder && <Icon name="next" />}</span>
            <span class={is_folder ? "name folder" : "name"}>{nameOf(entry, row)}</span>
            {entry.type !== undefined && <span class="type">{typeName(entry.type)}</span>}
            {left_ms !== null && <span class="ttl">{left_ms > 0 ? duration(left_ms) : "expired"}</span>}
            {!is_folder && <span class="size">{entry.size === undefined ? "…" : bytes(entry.size)}</span>}
        </div>
    );
}

/** Refreshes the sizes of the visible keys that have changed. */
function useRefreshed(project: string, stale: Entry[], changed: () => void): void {
    const database = useDatabase();
    const asked = useRef(new Set<Entry>());
    useEffect(() => {
        for (const entry of stale) {
            if (asked.current.size >= REFRESHED || asked.current.has(entry)) {
                continue;
            }
            asked.current.add(entry);
            get<KeyPage>("keys", { project, ...database, prefix: entry.name, limit: "1" })
                .then(({ entries: [found] }) => {
                    entry.size = found?.size ?? 0;
                    entry.type = found?.type;
                    entry.expires_at_ms = typeof found?.ttl_ms === "number" ? Date.now() + found.ttl_ms : null;
                })
                .catch(() => new Promise((resolve) => setTimeout(resolve, AGAIN_MS)))
                .finally(() => {
                    asked.current.delete(entry);
                    changed();
                });
        }
    });
}

export function KeyList(props: {
    project: string;
    tree: Tree;
    filter: string;
    chosen: Bytes | null;
    onChoose: (key: Bytes) => void;
    /** Called with the selected folder's prefix, or with null if the selection is not a folder. */
    onFolder: (prefix: Bytes | null) => void;
}): JSX.Element {
    const { tree } = props;
    const now = useNow();
    const [active, setActive] = useState(0);
    const [, redraw] = useState(0);
    const scroller = useRef<Scroller>(null) as { current: Scroller | null };
    const stale: Entry[] = [];
    const chosen = props.chosen === null ? null : toQuery(props.chosen);
    const count = tree.count;
    const is_read = tree.root.state === "idle";
    // Keep the active row visible after a reload.
    useEffect(() => scroller.current?.show(Math.min(active, Math.max(0, count - 1))), [tree, is_read]);
    const folder = tree.rowAt(active)?.entry?.folder?.prefix ?? null;
    useEffect(() => props.onFolder(folder), [folder]);
    useRefreshed(props.project, stale, () => redraw((number) => number + 1));

    const pick = (number: number): void => {
        const row = tree.rowAt(number);
        setActive(number);
        if (row?.entry?.folder) {
            tree.toggle(row);
        } else if (row?.entry) {
            props.onChoose(row.entry.name);
        }
    };
    const goTo = (number: number): void => {
        const limited = Math.max(0, Math.min(count - 1, number));
        setActive(limited);
        scroller.current?.show(limited);
    };
    const goSideways = (is_right: boolean): void => {
        const row = tree.rowAt(active);
        if (!row) {
            return;
        }
        const is_open = tree.isOpen(row);
        if (row.entry?.folder && is_open !== is_right) {
            tree.toggle(row);
        } else if (is_right && is_open) {
            goTo(active + 1);
        } else if (!is_right) {
            let above = active;
            while (above > 0 && (tree.rowAt(above)?.within.depth ?? 0) >= row.within.depth) {
                above--;
            }
            goTo(above);
        }
    };
    const onKeyDown = (event: KeyboardEvent): void => {
        const page = scroller.current?.pageRows() ?? 1;
        const moves: Record<string, () => void> = {
            ArrowDown: () => goTo(active + 1),
            ArrowUp: () => goTo(active - 1),
            PageDown: () => goTo(active + page),
            PageUp: () => goTo(active - page),
            Home: () => goTo(0),
            End: () => goTo(count - 1),
            ArrowRight: () => goSideways(true),
            ArrowLeft: () => goSideways(false),
            Enter: () => pick(active),
            " ": () => pick(active),
        };
        const move = moves[event.key];
        if (move !== undefined && !event.ctrlKey && !event.metaKey && !event.altKey) {
            event.preventDefault();
            move();
        }
    };
    const draw = (number: number): JSX.Element | null => {
        const row = tree.rowAt(number);
        if (row === null) {
            return null;
        }
        const { entry } = row;
        if (entry === null) {
            if (row.within.state === "idle") {
                queueMicrotask(() => void tree.more(row.within));
            }
            return <More row={row} retry={() => void tree.more(row.within)} />;
        }
        if (entry.folder === null && entry.size === undefined) {
            stale.push(entry);
        }
        return (
            <KeyRow
                row={row}
                entry={entry}
                id={`row-${number}`}
                is_active={number === active}
                is_chosen={chosen !== null && entry.folder === null && toQuery(entry.name) === chosen}
                is_open={tree.isOpen(row)}
                now={now}
                onPick={() => pick(number)}
            />
        );
    };
    if (tree.root.state === "failed" && tree.root.children.length === 0) {
        return <Failure error={asApiError(tree.error)} retry={() => void tree.more(tree.root)} />;
    }
    if (count === 0) {
        return props.filter === "" ? (
            <Empty title="No keys yet">
                <p>Keys appear here as soon as they are created.</p>
            </Empty>
        ) : (
            <Empty title="No key matches">
                <p>* stands for any text: user:*:name</p>
            </Empty>
        );
    }
    return (
        <VirtualRows
            count={count}
            row={draw}
            scroller={scroller}
            attributes={{
                class: "rows",
                role: "tree",
                tabIndex: 0,
                "aria-label": "Keys",
                "aria-activedescendant": `row-${active}`,
                onKeyDown,
            }}
        />
    );
}
