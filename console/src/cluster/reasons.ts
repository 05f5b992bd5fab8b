/** Classifies and groups the reasons that nodes report. */
import type { Cluster, ClusterNode, Problem } from "../api/types";
import { numbered } from "../format";

export type Group<T> = [T, ...T[]];

const ROUTINE = ["node_draining", "shard_moving", "shards_moving", "splitting", "leader_transfer"];

/** Groups are in the order of their first items. */
export function groupBy<T>(items: T[], keyOf: (item: T) => string): Group<T>[] {
    const groups = new Map<string, Group<T>>();
    for (const item of items) {
        const group = groups.get(keyOf(item));
        if (group === undefined) {
            groups.set(keyOf(item), [item]);
        } else {
            group.push(item);
        }
    }
    return [...groups.values()];
}

/** Whether this is planned work that needs no operator. Some membership changes degrade the cluster. */
export function isRoutine(cluster: Cluster, { code = "" }: Problem): boolean {
    return ROUTINE.includes(code) || (code === "membership_change" && cluster.state === "good");
}

export function groupProblems(problems: Problem[]): Group<Problem>[] {
    return groupBy(problems, ({ code, text, severity, cause }) => `${code ?? text} ${cause ?? ""} ${severity}`);
}

interface NodeReason {
    code: string;
    shard: number | null;
    text: string;
}

/** The "shard N: " prefix is stable, because released programs match it. */
export function reasonsOf(node: ClusterNode): NodeReason[] {
    return (node.reasons ?? []).map((reason, at) => {
        const parts = /^shard (\d+): (.*)$/.exec(reason);
        const text = parts?.[2] ?? reason;
        return { code: node.reason_codes?.[at] || text, shard: parts === null ? null : Number(parts[1]), text };
    });
}

/** One line for each kind of reason. Details that differ between shards are left out. */
export function summarizeReasons(node: ClusterNode): string[] {
    return groupBy(reasonsOf(node), ({ code }) => code).map((group) => {
        const shards = group.flatMap(({ shard }) => shard ?? []);
        const { text } = group[0];
        const common = group.every((reason) => reason.text === text) ? text : text.replace(/: .*/, "");
        return shards.length === 0 ? text : `${numbered("shard", shards)}: ${common}`;
    });
}
