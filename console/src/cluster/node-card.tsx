import type { JSX } from "preact";

import type { Certificate, Cluster, ClusterNode } from "../api/types";
import { bytes, duration, latency, number, plural, rate } from "../format";
import { Meter, type Tone } from "../ui/parts";
import { MemoryLedger } from "./memory-ledger";
import { nodeState } from "./node-state";
import { summarizeReasons } from "./reasons";
import { isPlaced } from "./shards";

const DAY_MS = 86_400_000;
const CERTIFICATE_SOON_MS = 14 * DAY_MS;
/** The fraction of a node's connection limit that counts as high usage. */
const MANY = 0.8;
/** The fraction of max_memory above which a node refuses writes. The meter is full there, as that of a disk is. */
const MEMORY_WRITES_STOP = 0.75;

function badgeOf(cluster: Cluster, node: ClusterNode): [Tone, string] {
    const state = nodeState(cluster, node);
    if (!node.up) {
        return ["critical", node.heard_ms === null ? state : `${state} for ${duration(node.heard_ms)}`];
    }
    if (state === "up" && node.draining === true) {
        const votes = cluster.shards.some(({ replicas }) => replicas.some((replica) => replica.node === node.id && replica.votes));
        return ["good", votes ? "up, draining" : "up, drained"];
    }
    return [state === "up" ? "good" : "warning", state];
}

/** Lists only the dates that are near. Each is the earliest of a certificate and its CAs. */
function Certificates({ all, now_ms }: { all: Certificate[]; now_ms: number }): JSX.Element[] {
    return all
        .filter(({ expires_at_ms }) => expires_at_ms - now_ms < CERTIFICATE_SOON_MS)
        .map(({ use, expires_at_ms }) => {
            const left_ms = expires_at_ms - now_ms;
            const words = left_ms <= 0 ? "has expired" : `expires in ${plural(Math.floor(left_ms / DAY_MS), "day")}`;
            return (
                <p key={use} class="soon">
                    A certificate or CA for {use} {words}
                </p>
            );
        });
}

/** The server warns of a CA much earlier than of a certificate, and reports that as a problem. */
function CaWarning({ node, cluster }: { node: ClusterNode; cluster: Cluster }): JSX.Element | null {
    const is_soon = cluster.problems.some(({ code, parameters }) => code === "ca_expiring" && parameters?.node === node.id);
    return is_soon ? <p class="soon">A CA expires within 90 days</p> : null;
}

function shardsOf(node: ClusterNode, cluster: Cluster): string {
    const held = cluster.shards.filter((shard) => shard.replicas.some((replica) => replica.node === node.id));
    const leads = `leads ${node.leads?.length ?? 0}`;
    const all = plural(cluster.shards.length, "shard");
    return isPlaced(cluster) ? `holds ${held.length} of ${all}, ${leads}` : `${leads} of ${all}`;
}

/** Shows a node's metrics. Those of an unresponsive node are stale, so they are hidden. */
function Figures({ node, cluster }: { node: ClusterNode; cluster: Cluster }): JSX.Element {
    const { disk_total_bytes: disk, disk_free_bytes: free, memory_bytes: memory } = node;
    const reserve = node.disk_reserve_bytes ?? 0;
    const ceiling = node.memory_max_bytes ?? 0;
    const has_many = (node.connections ?? 0) > MANY * (node.connections_max ?? Infinity);
    return (
        <>
            <p class="load">
                <strong>{rate(node.requests_per_second)}</strong> requests/s
                <span>p99 {latency(node.latency_p99_us)}</span>
            </p>
            {disk !== null && free !== null && (
                <Meter
                    label="Disk"
                    used={disk - free}
                    limit={disk - reserve}
                    text={`${bytes(free)} free of ${bytes(disk)}`}
                />
            )}
            {memory !== null && (
                <Meter
                    label="Memory"
                    used={memory}
                    limit={ceiling * MEMORY_WRITES_STOP}
                    text={ceiling > 0 ? `${bytes(memory)} of ${bytes(ceiling)}` : bytes(memory)}
                />
            )}
            <MemoryLedger node={node} />
            <p class="hint">
                {shardsOf(node, cluster)} ·{" "}
                <span class={has_many ? "soon" : ""}>
                    {has_many
                        ? `${number(node.connections)} of ${plural(node.connections_max ?? 0, "connection")}`
                        : plural(node.connections ?? 0, "connection")}
                </span>
                <br />
                uptime {duration(node.uptime_s === null ? null : node.uptime_s * 1000)}
            </p>
            <Certificates all={node.certificates ?? []} now_ms={cluster.time_ms} />
            <CaWarning node={node} cluster={cluster} />
        </>
    );
}

export function NodeCard(props: { node: ClusterNode; cluster: Cluster }): JSX.Element {
    const { node } = props;
    const [tone, words] = badgeOf(props.cluster, node);
    return (
        <li class={`card node ${tone}`} data-node={node.id}>
            <header>
                <h3>
                    Node {node.id}
                    {node.role === "reader" && ", read replica"}
                </h3>
                <span class={`state ${tone}`}>{words}</span>
            </header>
            <p class="address">
                {node.address}
                {node.zone && <span> · zone {node.zone}</span>}
                {node.version && <span> · {node.version}</span>}
            </p>
            {node.up && (node.reasons ?? []).length > 0 && (
                <ul class="reasons">
                    {summarizeReasons(node).map((reason) => (
                        <li key={reason}>{reason}</li>
                    ))}
                </ul>
            )}
            {node.up ? <Figures {...props} /> : <p class="hint">The node is not reporting metrics.</p>}
        </li>
    );
}
