/** The members of a hash, list, set, sorted set or stream, one page at a time. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { type Bytes, toQuery } from "../api/bytes";
import { get } from "../api/client";
import type { ElementPage } from "../api/types";
import { useLoaded } from "../ui/hooks";
import { Failure, Icon, Waiting } from "../ui/parts";
import { AddMember, MemberDialog } from "./member-dialog";
import { LABELS, type Member, membersOf, type MemberType, preview } from "./members";
import { PAGE_ROWS, Pager, usePages } from "./pages";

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
                            <button type="button" class="quiet inline" onClick={() => props.onOpen(row)}>
                                {preview(row.member).trim() || "(blank)"}
                            </button>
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
    const pages = usePages();
    const { data, error, reload } = useLoaded(pages.cursor, (signal) =>
        get<ElementPage>("elements", { ...query, limit: PAGE_ROWS, after: pages.cursor }, { signal }),
    );
    const is_stale = data !== null && data.version < props.version;
    useEffect(() => (is_stale ? reload() : undefined), [is_stale, data]);
    const [opened, setOpened] = useState<{ row: Member; version: number } | "new" | null>(null);
    const close = (): void => {
        setOpened(null);
        props.onChanged();
    };
    return (
        <>
            <div class="buttons">
                {may_write && type !== "stream" && (
                    <button type="button" onClick={() => setOpened("new")}>
                        <Icon name="plus" /> Add {LABELS[type].noun}
                    </button>
                )}
                {data !== null && <Pager pages={pages} n_rows={data.elements.length} next={data.next} />}
            </div>
            {error !== null && <Failure error={error} retry={reload} />}
            {data === null ? (
                error === null && <Waiting />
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
