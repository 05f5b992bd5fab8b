/** Loads the history of metrics and events, which each node keeps for several days. */
import { get } from "../api/client";
import { type Cluster, type ClusterNode, type Figure, FIGURES, type History, type Mark, type Points, type Problem } from "../api/types";
import { type Loaded, useLoaded } from "../ui/hooks";

const HOUR_MS = 3_600_000;
const POINTS = 180;
const MARKS_EVERY_MS = 10_000;

export const RANGES = [
    ["hour", HOUR_MS, 10_000],
    ["day", 24 * HOUR_MS, 60_000],
    ["week", 7 * 24 * HOUR_MS, 600_000],
] as const;
export type Range = (typeof RANGES)[number][0];

/** Pads a short history with gaps, and sorts its nodes. */
function widen(history: History, from_ms: number): History {
    const missing = Math.max(0, Math.floor((history.from_ms - from_ms) / history.step_ms));
    const gap = new Array<null>(missing).fill(null);
    const nodes = history.nodes.map((node) => {
        const lists = FIGURES.map((figure) => [figure, [...gap, ...node[figure]]]);
        return { ...node, ...(Object.fromEntries(lists) as Record<Figure, Points>) };
    });
    nodes.sort((a, b) => a.id - b.id);
    return { ...history, nodes, from_ms: history.from_ms - missing * history.step_ms };
}

export function useHistory(range: Range): Loaded<History> {
    const [, span_ms, every_ms] = RANGES.find(([name]) => name === range) ?? RANGES[0];
    const load = async (signal: AbortSignal): Promise<History> => {
        const from_ms = Date.now() - span_ms;
        const query = { from: String(from_ms), step: String(span_ms / POINTS) };
        // The history of a young cluster would be a sliver of the full range.
        return widen(await get<History>("history", query, { signal }), Date.now() - span_ms / 12);
    };
    return useLoaded(range, load, every_ms);
}

/** Returns the events of the last few days. They are fetched only while the cluster has a problem. */
export function useMarks(is_needed: boolean): Mark[] {
    const load = async (signal: AbortSignal): Promise<Mark[]> => {
        const span_ms = 7 * 24 * HOUR_MS;
        const query = { from: String(Date.now() - span_ms), step: String(span_ms) };
        return (await get<History>("history", query, { signal })).marks;
    };
    const { data } = useLoaded(
        is_needed ? "marks" : "no marks",
        is_needed ? load : () => Promise.resolve([]),
        is_needed ? MARKS_EVERY_MS : undefined,
    );
    return data ?? [];
}

/** During an upgrade the page may fail over to an older node, which sends only text. */
function isDiskFull({ reason_codes, reasons }: ClusterNode): boolean {
    return reason_codes?.includes("disk_full") ?? reasons?.some((text) => text.startsWith("disk nearly full")) === true;
}

/** Returns when the problem began according to the nodes' clocks, or null if that is unknown. */
export function sinceOf(problem: Problem, cluster: Cluster, marks: Mark[]): number | null {
    const down = cluster.nodes.filter((node) => problem.down?.includes(node.id) === true);
    const last = (kind: Mark["kind"], node?: number): number[] =>
        marks.filter((mark) => mark.kind === kind && (node === undefined || mark.node === node)).map(({ at_ms }) => at_ms).slice(-1);
    let times: number[] = [];
    if (down.length > 0) {
        // The problem began when the last of these nodes went down.
        const gone = down.flatMap((node) => (node.heard_ms === null ? last("down", node.id) : cluster.time_ms - node.heard_ms));
        return gone.length === 0 ? null : Math.max(...gone);
    }
    if (problem.code === "shards_read_only" || problem.cause === "disk_full") {
        times = cluster.nodes.filter((node) => isDiskFull(node)).flatMap((node) => last("disk_full", node.id));
    } else if (problem.code?.startsWith("archive_") === true) {
        times = last("archive_failed");
    } else if (problem.code?.startsWith("backup_") === true || problem.code === "first_backup_failing") {
        times = last("backup_failed");
    }
    return times.length === 0 ? null : Math.max(...times);
}
