/** The members of a hash, list, set, sorted set or stream, one page at a time. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { type Bytes, toQuery } from "../api/bytes";
import { get } from "../api/client";
import type { ElementPage } from "../api/types";
import { useLoaded, useSettled } from "../ui/hooks";
import { Button, Failure, Icon, Search, Waiting } from "../ui/parts";
import { AddMember, MemberDialog } from "./member-dialog";
import { LABELS, type Member, membersOf, type MemberType, ORDERS, preview } from "./members";
import { PAGE_ROWS, Pager, usePages } from "./pages";

/** One request examines a limited number of elements, so a page of a search can take this many. */
const SEARCH_REQUESTS = 100;

/** The result has the version of its first request, so that an edit is refused if any of its indexes may be outdated. */
async function readPage(query: Record<string, Bytes>, cursor: string, signal: AbortSignal): Promise<ElementPage> {
    const read = (after: string, limit: number): Promise<ElementPage> => get("elements", { ...query, after, limit: String(limit) }, { signal });
    const n_rows = Number(PAGE_ROWS);
    const page = await read(cursor, n_rows);
    const n_requests = "contains" in query ? SEARCH_REQUESTS : 1;
    for (let at = 1; at < n_requests && page.next !== null && page.elements.length < n_rows; at++) {
        const more = await read(page.next, n_rows - page.elements.length);
        page.elements.push(...more.elements);
        page.ranks?.push(...(more.ranks ?? []));
        page.next = more.next;
    }
    return page;
}

function MemberTable(props: { type: MemberType; rows: Member[]; onOpen: (row: Member) => void }): JSX.Element {
    const labels = LABELS[props.type];
    return (
        <table class={`members of-${props.type}`}>
            <thead>
                <tr>
                    <th scope="col">{labels.member}</th>
                    {labels.value !== null && <th scope="col">{labels.value}</th>}
                </tr>
            </thead>
            <tbody class="code">
                {props.rows.map((row, at) => (
                    <tr key={row.is_removable ? `member ${toQuery(row.member)}` : at}>
                        <th scope="row">
                            <Button class="quiet inline" onClick={() => props.onOpen(row)}>
                                {preview(row.member).trim() || "(blank)"}
                            </Button>
                        </th>
                        {labels.value !== null && <td>{preview(row.value)}</td>}
                    </tr>
                ))}
            </tbody>
        </table>
    );
}

export function CollectionView(props: {
    /** Identifies the key. */
    query: Record<string, Bytes>;
    type: MemberType;
    /** The page is read again if it is older than this. */
    version: number;
    may_write: boolean;
    onChanged: () => void;
}): JSX.Element {
    const { query, type, may_write } = props;
    const [text, setText] = useState("");
    const [is_reverse, setReverse] = useState(false);
    const contains = useSettled(text);
    // Nodes of earlier releases refuse these parameters, so they are sent only if they are used.
    const options = { ...(contains === "" ? {} : { contains }), ...(is_reverse ? { reverse: "true" } : {}) };
    const list = JSON.stringify(options);
    const pages = usePages(list);
    const { data, error, reload } = useLoaded(list + pages.cursor, (signal) => readPage({ ...query, ...options }, pages.cursor, signal));
    // A search is not repeated after each change, because it would scan a busy collection continuously.
    const is_stale = data !== null && data.version < props.version && contains === "";
    useEffect(() => (is_stale ? reload() : undefined), [is_stale, data]);
    const [opened, setOpened] = useState<{ row: Member; version: number } | "new" | null>(null);
    const close = (): void => {
        setOpened(null);
        if (contains !== "") {
            reload();
        }
        props.onChanged();
    };
    return (
        <>
            <div class="buttons member-tools">
                <Search label="Search this collection" placeholder={LABELS[type].searched} text={text} onText={setText} />
                <select aria-label="Order" value={Number(is_reverse)} onChange={(event) => setReverse(event.currentTarget.value === "1")}>
                    {ORDERS[type].map((label, at) => (
                        <option key={label} value={at}>
                            {label}
                        </option>
                    ))}
                </select>
            </div>
            <div class="buttons">
                {may_write && type !== "stream" && (
                    <Button onClick={() => setOpened("new")}>
                        <Icon name="plus" /> Add {LABELS[type].noun}
                    </Button>
                )}
                {data !== null && <Pager pages={pages} n_rows={data.elements.length} next={data.next} />}
            </div>
            <Failure error={error} retry={reload} />
            {data === null ? (
                error === null && <Waiting />
            ) : contains !== "" && data.elements.length === 0 ? (
                <p class="hint" role="status">
                    {data.next !== null
                        ? "This part of the collection has no match. Select Next to search further."
                        : `No ${pages.offset > 0 ? "further " : ""}${LABELS[type].noun} contains this text. The search is case-sensitive.`}
                </p>
            ) : (
                <MemberTable type={type} rows={membersOf(data, pages.offset)} onOpen={(row) => setOpened({ row, version: data.version })} />
            )}
            {opened === "new" ? (
                <AddMember query={query} type={type} onClose={close} />
            ) : (
                opened !== null && <MemberDialog {...opened} query={query} type={type} may_write={may_write} onClose={close} />
            )}
        </>
    );
}
