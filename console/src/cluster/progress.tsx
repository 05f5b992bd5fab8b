/** Planned work, such as a drain, which needs no operator. */
import type { JSX } from "preact";
import { useRef } from "preact/hooks";

import type { Cluster, Problem } from "../api/types";
import { bytes, capitalized, plural } from "../format";
import { Section } from "../ui/parts";
import { groupBy } from "./reasons";

/** Nodes report only what is left, so the bar starts when the page first sees the drain. */
function Drain({ cluster, node, shards }: { cluster: Cluster; node: number; shards: number[] }): JSX.Element {
    const total = useRef(0);
    total.current = Math.max(total.current, shards.length);
    const size = cluster.shards.filter(({ id }) => shards.includes(id)).reduce((sum, shard) => sum + (shard.used_bytes ?? 0), 0);
    return (
        <li>
            <strong>Draining node {node}:</strong> {plural(shards.length, "shard")} with {bytes(size)} left to move
            <progress aria-label={`Drain of node ${node}`} max={total.current} value={total.current - shards.length} />
        </li>
    );
}

export function Progress({ cluster, work }: { cluster: Cluster; work: Problem[] }): JSX.Element {
    const drains = work.filter(({ code }) => code === "node_draining");
    const others = work.filter((one) => !drains.includes(one));
    return (
        <Section id="progress" title="In progress">
            <ul class="card progress">
                {drains.map(({ parameters: { node = 0, shards = [] } = {} }) => (
                    <Drain key={node} cluster={cluster} node={node} shards={shards} />
                ))}
                {groupBy(others, ({ parameters, text }) => parameters?.detail ?? text).map(([{ text }]) => (
                    <li key={text}>{capitalized(text)}</li>
                ))}
                <li class="hint">
                    <code>invoke-kv cluster plan</code> lists the remaining moves and anything that delays them.
                </li>
            </ul>
        </Section>
    );
}
