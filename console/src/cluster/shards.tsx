import type { JSX, TargetedMouseEvent } from "preact";
import { useState } from "preact/hooks";

import type { Cluster, Replica, Shard } from "../api/types";
import { bytes, number, plural } from "../format";
import { Button, Section } from "../ui/parts";
import { nodeState } from "./node-state";
import { reasonsOf } from "./reasons";

const SHOWN = 16;
/** With more shards than this, the table initially shows only some of the unhealthy ones. */
const FEW = 64;
/** The lag, in log entries, at which `invoke-kv cluster status` also reports a replica. */
const LAG_MAX = 10_000;
/** A lag of this many entries is normal for a busy shard. */
const LAG_USUAL = 100;

/** Whether replica placement is enabled. Each node then stores only some shards, and moves are throttled. */
export function isPlaced(cluster: Cluster): boolean {
    return (cluster.replicas ?? 0) > 0;
}

function isArriving(cluster: Cluster, replica: Replica): boolean {
    return isPlaced(cluster) && replica.role === "standby" && replica.copy !== true;
}

/** Returns a fault that the replica's lag in entries does not reveal, or null. */
function faultOf(cluster: Cluster, shard: Shard, replica: Replica): string | null {
    const node = cluster.nodes.find(({ id }) => id === replica.node);
    if (node?.up !== true || isArriving(cluster, replica)) {
        return null;
    }
    const corrupt = cluster.problems.find(({ code, parameters }) => code === "replica_corrupt" && parameters?.node === node.id);
    if (corrupt?.parameters?.shards?.includes(shard.id) === true) {
        return "corrupt";
    }
    if (shard.leader === 0) {
        return replica.role === "candidate" ? null : "no leader";
    }
    const code = reasonsOf(node).find((reason) => reason.shard === shard.id)?.code;
    return code === "replica_stale" ? "stale" : code === "installing_snapshot" ? "catching up" : null;
}

function toneOf(cluster: Cluster, shard: Shard, replica: Replica): string {
    if (faultOf(cluster, shard, replica) !== null) {
        return "behind";
    }
    if (replica.role === "leader") {
        return "leads";
    }
    const is_behind = (replica.lag ?? 0) > LAG_MAX && !isArriving(cluster, replica);
    return replica.role === "unknown" || replica.role === "candidate" || is_behind ? "behind" : "follows";
}

function wordsOf(cluster: Cluster, replica: Replica): string {
    const pace = replica.lag === null || replica.lag < LAG_USUAL ? "in sync" : `${plural(replica.lag, "entry", "entries")} behind`;
    switch (replica.role) {
        case "leader":
            return "leader";
        case "candidate":
            return "candidate";
        case "unknown": {
            const node = cluster.nodes.find(({ id }) => id === replica.node);
            return node === undefined || node.up ? "unknown" : nodeState(cluster, node);
        }
        case "standby":
            if (isPlaced(cluster)) {
                return isArriving(cluster, replica) ? "moving here" : `learner, ${pace}`;
            }
            return replica.lag === null ? "joining" : `joining, ${plural(replica.lag, "entry", "entries")} behind`;
        case "reader":
        case "follower":
            return pace;
    }
}

function isFine(cluster: Cluster, shard: Shard): boolean {
    return shard.leader !== 0 && shard.replicas.every((replica) => toneOf(cluster, shard, replica) !== "behind");
}

function Cell({ cluster, shard, node }: { cluster: Cluster; shard: Shard; node: number }): JSX.Element {
    const replica = shard.replicas.find((one) => one.node === node);
    return (
        <td>
            {replica === undefined ? (
                <span class="replica none">–</span>
            ) : (
                <span class={`replica ${toneOf(cluster, shard, replica)}`}>
                    {faultOf(cluster, shard, replica) ?? wordsOf(cluster, replica)}
                </span>
            )}
        </td>
    );
}

function Row({ cluster, shard }: { cluster: Cluster; shard: Shard }): JSX.Element {
    return (
        <tr class={shard.leader === 0 ? "leaderless" : ""}>
            <th scope="row">
                {shard.id}
                {shard.leader === 0 && " no leader"}
            </th>
            <td class="figure">{shard.size_unknown === true ? "unknown" : number(shard.keys)}</td>
            <td class="figure data">{shard.size_unknown === true ? "unknown" : bytes(shard.used_bytes)}</td>
            {cluster.nodes.map(({ id }) => (
                <Cell key={id} cluster={cluster} shard={shard} node={id} />
            ))}
        </tr>
    );
}

function sum(values: (number | null)[]): number {
    return values.reduce<number>((total, value) => total + (value ?? 0), 0);
}

function summaryOf(cluster: Cluster, n_wrong: number): string {
    const { shards } = cluster;
    const data = `${plural(sum(shards.map((shard) => shard.keys)), "key")}, ${bytes(sum(shards.map((shard) => shard.used_bytes)))}`;
    const state = n_wrong === 0 ? "each has a leader, and its replicas are in sync" : `${n_wrong} of them need attention`;
    const n_moving = shards.filter((shard) => shard.replicas.some((replica) => isArriving(cluster, replica))).length;
    const bound = shards.some((shard) => shard.size_unknown === true) ? "at least " : "";
    return `${plural(shards.length, "shard")} with ${bound}${data}: ${state}${n_moving > 0 ? `; ${n_moving} moving` : ""}`;
}

/** Sorts leaderless shards first, then other unhealthy shards, and then the rest by size. */
function worstFirst(wrong: Shard[], fine: Shard[]): Shard[] {
    return [
        ...wrong.filter((shard) => shard.leader === 0),
        ...wrong.filter((shard) => shard.leader !== 0),
        ...[...fine].sort((a, b) => (b.used_bytes ?? 0) - (a.used_bytes ?? 0)),
    ];
}

/** Shows each shard's leader and lagging replicas. The table collapses to one line while all shards are healthy. */
export function Shards({ cluster }: { cluster: Cluster }): JSX.Element {
    const [all, setAll] = useState(false);
    // A fault opens the table while it lasts. Its end must not close a table that the user opened.
    const [is_pinned, setPinned] = useState(false);
    const nodes = cluster.nodes.map((node) => node.id);
    const wrong = cluster.shards.filter((shard) => !isFine(cluster, shard));
    const fine = cluster.shards.filter((shard) => isFine(cluster, shard));
    const are_many = cluster.shards.length > FEW;
    const ordered = are_many ? worstFirst(wrong, fine) : [...wrong, ...fine];
    const shown = all ? ordered : ordered.slice(0, are_many ? SHOWN : Math.max(SHOWN, wrong.length));
    const toggle = (event: TargetedMouseEvent<HTMLElement>): void => {
        const details = event.currentTarget.parentElement as HTMLDetailsElement;
        event.preventDefault(); // The browser's own toggle would follow the render and undo it.
        details.open = !details.open;
        setPinned(details.open);
    };
    return (
        <Section id="shards" title="Shards">
            <details class="card" open={is_pinned || wrong.length > 0}>
                <summary onClick={toggle}>{summaryOf(cluster, wrong.length)}</summary>
                <div class="scrolls" tabIndex={0} role="region" aria-label="Leaders and replicas">
                    <table class="shards">
                        <thead>
                            <tr>
                                <th scope="col">Shard</th>
                                <th scope="col" class="figure">
                                    Keys
                                </th>
                                <th scope="col" class="figure data">
                                    Data
                                </th>
                                {nodes.map((node) => (
                                    <th scope="col" key={node}>
                                        Node {node}
                                    </th>
                                ))}
                            </tr>
                        </thead>
                        <tbody>
                            {shown.map((shard) => (
                                <Row key={shard.id} cluster={cluster} shard={shard} />
                            ))}
                        </tbody>
                    </table>
                </div>
                {ordered.length > SHOWN && (
                    <Button class="quiet" onClick={() => setAll(!all)} aria-expanded={all}>
                        {all ? "Show fewer" : `Show all ${ordered.length} shards`}
                    </Button>
                )}
            </details>
        </Section>
    );
}
