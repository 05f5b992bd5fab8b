import type { Cluster, ClusterNode } from "../api/types";

/** The states that `invoke-kv cluster status` prints; see docs/reasons.md#node-states. */
export function nodeState(cluster: Cluster, node: ClusterNode): "up" | "not ready" | "unresponsive" | "down" {
    if (node.up) {
        return node.ready === false ? "not ready" : "up";
    }
    const is_connected = cluster.problems.some(({ code, down }) => code === "node_unresponsive" && down?.includes(node.id));
    return is_connected ? "unresponsive" : "down";
}
