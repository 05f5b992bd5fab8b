import type { JSX } from "preact";

import type { ClusterNode } from "../api/types";
import { bytes } from "../format";

const SMALL_BYTES = 128 * 1024;
/** The other kinds, including those of newer nodes, appear under their own names. */
const KIND_LABELS: Record<string, string> = {
    input: "unfinished commands",
    large_input: "large unfinished commands",
    requests: "requests in flight",
    replies: "unsent replies",
    reply_backlog: "backlog of replies",
    tracking: "tracked keys",
    scripts: "queued scripts",
    forwarded: "requests of other nodes",
    http: "HTTP",
    once: "idempotency sessions",
    rows: "cached and unflushed rows",
    feed: "change history",
    log: "log entries",
    peers: "queues to other nodes",
    results: "results for other nodes",
};

function Amounts({ rows }: { rows: [label: string, size: number][] }): JSX.Element {
    return (
        <dl>
            {rows.map(([label, size]) => (
                <div key={label}>
                    <dt>{label}</dt>
                    <dd>{bytes(size)}</dd>
                </div>
            ))}
        </dl>
    );
}

/** Lists the kinds of memory that matter, and the projects that hold the most. */
export function MemoryLedger({ node }: { node: ClusterNode }): JSX.Element | null {
    if (!node.memory_kinds?.length) {
        return null;
    }
    const kinds = node.memory_kinds
        .filter((each) => each.bytes >= SMALL_BYTES)
        .sort((a, b) => b.bytes - a.bytes)
        .map((each): [string, number] => [KIND_LABELS[each.kind] ?? each.kind.replaceAll("_", " "), each.bytes]);
    // The ledger includes buffers that are not resident yet, so it can exceed the measured size.
    const other = kinds.reduce((rest, [, size]) => rest - size, node.memory_bytes ?? 0);
    const holders = node.memory_holders ?? [];
    return (
        <details class="hint memory">
            <summary>Memory by kind and project</summary>
            <Amounts rows={other > 0 ? [...kinds, ["other", other]] : kinds} />
            <p>{holders.length > 0 ? <strong>Largest holders</strong> : "No project holds much memory."}</p>
            {holders.length > 0 && <Amounts rows={holders.map((each) => [each.project, each.bytes])} />}
        </details>
    );
}
