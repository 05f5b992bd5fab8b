/** Which clients and projects an outage affects. */
import type { JSX } from "preact";

import { get } from "../api/client";
import type { Cluster, ProjectNames } from "../api/types";
import { numbered } from "../format";
import { useLoaded } from "../ui/hooks";

const SHARDS_QUERIED = 32;
const NAMES_PER_SHARD = 50;
const NAMES_SHOWN = 8;
const EVERY_MS = 30_000;

export interface Impact {
    text: string;
    /** The shards whose projects should be named; empty if none or all are affected. */
    shards: number[];
}

function shardsWith(cluster: Cluster, ...codes: string[]): number[] {
    return cluster.problems.filter(({ code = "" }) => codes.includes(code)).flatMap(({ parameters }) => parameters?.shards ?? []);
}

export function impactOf(cluster: Cluster): Impact {
    // A shard also has no leader during a planned transfer, which is not an outage.
    const moving = shardsWith(cluster, "leader_transfer");
    const broken = shardsWith(cluster, "shards_corrupt", "shard_halted");
    const lost = cluster.shards
        .filter(({ id, leader }) => broken.includes(id) || (cluster.state === "down" && leader === 0 && !moving.includes(id)))
        .map(({ id }) => id);
    const read_only = shardsWith(cluster, "shards_read_only").filter((id) => !lost.includes(id));
    if (lost.length === cluster.shards.length) {
        return { text: "All clients", shards: [] };
    }
    if (read_only.length === cluster.shards.length) {
        return { text: "All clients that write; reads still work", shards: [] };
    }
    const parts = [
        ...(lost.length > 0 ? [`Projects in ${numbered("shard", lost)}`] : []),
        ...(read_only.length > 0 ? [`Clients that write to ${numbered("shard", read_only)}`] : []),
    ];
    if (parts.length > 0) {
        return { text: parts.join(". "), shards: [...lost, ...read_only] };
    }
    const is_unknown = cluster.problems.some(({ code, severity }) => code === undefined && severity === "critical");
    return { text: is_unknown ? "Unknown: this node runs an older release" : "No impact: every key is served", shards: [] };
}

async function loadNames(shards: number[], signal: AbortSignal): Promise<ProjectNames & { failed: number[] }> {
    const all = { names: [] as string[], more: shards.length > SHARDS_QUERIED, failed: [] as number[] };
    for (const shard of shards.slice(0, SHARDS_QUERIED)) {
        signal.throwIfAborted();
        try {
            const query = { shard: String(shard), limit: String(NAMES_PER_SHARD) };
            const page = await get<ProjectNames>("projects/names", query, { signal });
            all.names.push(...page.names);
            all.more ||= page.more;
        } catch {
            all.failed.push(shard);
        }
    }
    all.names.sort();
    return all;
}

export function AffectedProjects({ shards }: { shards: number[] }): JSX.Element | null {
    const { data } = useLoaded(shards.join(), (signal) => loadNames(shards, signal), EVERY_MS);
    if (data === null) {
        return null;
    }
    const { names, more, failed } = data;
    const rest = names.slice(NAMES_SHOWN);
    return (
        <div class="affected">
            {names.length > 0 && <strong>Affected projects: {names.slice(0, NAMES_SHOWN).join(", ")}</strong>}
            {rest.length > 0 && (
                <details>
                    <summary>and {rest.length} more</summary>
                    {rest.join(", ")}
                </details>
            )}
            {more && (
                <p>
                    The list is incomplete. <code>PROJECT LIST SHARD n</code> lists a whole shard.
                </p>
            )}
            {failed.length > 0 && <p>No replica could list the projects of {numbered("shard", failed)}.</p>}
            {names.length === 0 && failed.length === 0 && !more && <p>The affected shards contain no projects.</p>}
        </div>
    );
}
