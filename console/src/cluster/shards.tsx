import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Cluster, Replica, Shard } from "../api/types";
import { bytes, number, plural } from "../format";

const SHOWN = 16;
/** As `invoke-kv cluster status` has it. */
const LAG_MAX = 10_000;
/** What is on its way at any moment of a busy shard. */
const LAG_USUAL = 100;

function toneOf(replica: Replica | undefined): string {
    if (replica === undefined) {
        return "none";
    }
    if (replica.role === "leader") {
        return "leads";
    }
    if (replica.role === "unknown" || replica.role === "candidate" || (replica.lag ?? 0) > LAG_MAX) {
        return "behind";
    }
    return "follows";
}

function wordsOf(replica: Replica | undefined): string {
    if (replica === undefined) {
        return "–";
    }
    switch (replica.role) {
        case "leader":
            return "leads";
        case "candidate":
            return "seeks votes";
        case "unknown":
            return "silent";
        case "standby":
            return replica.lag === null ? "joins" : `joins, ${number(replica.lag)} behind`;
        case "reader":
        case "follower":
            return replica.lag === null || replica.lag < LAG_USUAL ? "in step" : `${number(replica.lag)} behind`;
    }
}

function isFine(shard: Shard): boolean {
    return shard.leader !== 0 && shard.replicas.every((replica) => toneOf(replica) !== "behind");
}

function Row({ shard, nodes }: { shard: Shard; nodes: number[] }): JSX.Element {
    return (
        <tr class={shard.leader === 0 ? "leaderless" : ""}>
            <th scope="row">
                {shard.id}
                {shard.leader === 0 && " no leader"}
            </th>
            <td class="figure">{number(shard.keys)}</td>
            <td class="figure data">{bytes(shard.used_bytes)}</td>
            {nodes.map((node) => {
                const replica = shard.replicas.find((one) => one.node === node);
                return (
                    <td key={node}>
                        <span class={`replica ${toneOf(replica)}`}>{wordsOf(replica)}</span>
                    </td>
                );
            })}
        </tr>
    );
}

function sum(values: (number | null)[]): number {
    return values.reduce<number>((total, value) => total + (value ?? 0), 0);
}

function summaryOf(shards: Shard[], n_wrong: number): string {
    const data = `${plural(sum(shards.map((shard) => shard.keys)), "key")}, ${bytes(sum(shards.map((shard) => shard.used_bytes)))}`;
    const state = n_wrong === 0 ? "each has a leader, and its replicas are in step" : `${n_wrong} of them need a look`;
    return `${plural(shards.length, "shard")} with ${data}: ${state}`;
}

/** Who leads what, and who is behind; those that need a look first. While all are fine, in one line. */
export function Shards({ cluster }: { cluster: Cluster }): JSX.Element {
    const [all, setAll] = useState(false);
    const nodes = cluster.nodes.map((node) => node.id);
    const wrong = cluster.shards.filter((shard) => !isFine(shard));
    const ordered = [...wrong, ...cluster.shards.filter(isFine)];
    const shown = all || ordered.length <= SHOWN ? ordered : ordered.slice(0, Math.max(SHOWN, wrong.length));
    return (
        <section aria-labelledby="shards">
            <h2 id="shards">Shards</h2>
            <details class="card" open={wrong.length > 0}>
                <summary>{summaryOf(cluster.shards, wrong.length)}</summary>
                <div class="scrolls" tabIndex={0} role="region" aria-label="Who leads what">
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
                                <Row key={shard.id} shard={shard} nodes={nodes} />
                            ))}
                        </tbody>
                    </table>
                </div>
                {ordered.length > SHOWN && (
                    <button type="button" class="quiet" onClick={() => setAll(!all)} aria-expanded={all}>
                        {all ? "Show fewer" : `Show all ${ordered.length} shards`}
                    </button>
                )}
            </details>
        </section>
    );
}
