/** Charts of the last hour, day or week. They share a time axis, on which events are marked. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Cluster, Figure, History, Mark, Points } from "../api/types";
import { bytes, clock, latency, number, rate } from "../format";
import { Failure, Radio, Waiting } from "../ui/parts";
import { axisTop, Scale } from "../ui/scale";
import { type Range, RANGES, useHistory } from "./history";

type Fold = (...values: number[]) => number;

const HEIGHT = 40;
const sum: Fold = (...values) => values.reduce((total, value) => total + value, 0);

interface Graph {
    title: string;
    figure: Figure;
    /** How the values of the nodes are aggregated. */
    fold: Fold;
    /** Whether the chart has a single aggregate line instead of one line per node. */
    is_one: boolean;
    say: (value: number) => string;
    is_bad?: boolean;
    is_binary?: boolean;
}

const GRAPHS: Graph[] = [
    { title: "Requests per second", figure: "requests_per_second", fold: sum, is_one: true, say: rate },
    { title: "Errors per second", figure: "errors_per_second", fold: sum, is_one: true, say: rate, is_bad: true },
    { title: "Latency (p99)", figure: "latency_p99_us", fold: Math.max, is_one: true, say: latency },
    { title: "Free disk (min)", figure: "disk_free_bytes", fold: Math.min, is_one: false, say: bytes, is_binary: true },
    { title: "Memory (max)", figure: "memory_bytes", fold: Math.max, is_one: false, say: bytes, is_binary: true },
    { title: "Shards led (total)", figure: "leads", fold: sum, is_one: false, say: number },
];

const BAD = ["down", "disk_full", "backup_failed", "archive_failed", "quarantined", "rebuilt"];

function wordsOf({ kind, node, shards, text }: Mark): string {
    // If many shards are affected, the mark's text has their count instead of a list.
    const led = shards.length === 0 ? text : `${shards.length === 1 ? "shard" : "shards"} ${shards.join(", ")}`;
    const words: Record<Mark["kind"], string> = {
        started: `node ${node} started`,
        down: `node ${node} went down`,
        up: `node ${node} came back up`,
        leads: `node ${node} became the leader of ${led}`,
        disk_full: `the disk of node ${node} was nearly full`,
        disk_has_room: `the disk of node ${node} had free space again`,
        backup_failed: `a backup failed on ${text}`,
        archive_failed: `archiving failed on ${text}`,
        quarantined: `node ${node} found a corrupt replica`,
        rebuilt: `node ${node} repaired a corrupt replica`,
        level: "an upgrade was finalized",
    };
    return words[kind];
}

function folded(lists: Points[], fold: Fold): Points {
    return (lists[0] ?? []).map((_, at) => {
        const known = lists.map((list) => list[at] ?? null).filter((value) => value !== null);
        return known.length === 0 ? null : fold(...known);
    });
}

/** Returns an SVG path, with gaps for missing samples. */
function lineOf(points: Points, top: number): string {
    let is_drawn = false;
    let line = "";
    points.forEach((value, at) => {
        if (value !== null) {
            const x = (at / Math.max(1, points.length - 1)) * 100;
            const y = HEIGHT * (1 - value / top);
            line += `${is_drawn ? "L" : "M"}${x.toFixed(2)} ${y.toFixed(2)}`;
        }
        is_drawn = value !== null;
    });
    return line;
}

/** Steps of the golden ratio keep hues apart, and a node keeps its colour when others leave. The hues range from green
 * to purple, because red and orange mark incidents and warnings. */
function colourOf(node: number): Record<string, string> {
    return { "--hue": String(Math.round(110 + 220 * ((node * 0.618) % 1))) };
}

function Legend({ history }: { history: History }): JSX.Element {
    return (
        <ul class="legend" aria-label="Legend">
            <li>Whole cluster</li>
            {history.nodes.map(({ id }) => (
                <li key={id} class="of-node" style={colourOf(id)}>
                    Node {id}
                </li>
            ))}
            <li class="mark">Event</li>
            <li class="mark bad">Incident</li>
        </ul>
    );
}

interface GraphProps {
    graph: Graph;
    history: History;
    /** The IDs of the nodes that are up now. */
    up: number[];
    at: number;
    onAt: (at: number | null) => void;
}

function GraphView(props: GraphProps): JSX.Element {
    const { graph, history, up, at } = props;
    const lists = history.nodes.map((node) => node[graph.figure]);
    const all = folded(lists, graph.fold);
    const count = all.length;
    const lines = graph.is_one ? [all] : lists;
    const peak = Math.max(0, ...lines.flat().map((value) => value ?? 0));
    const top = axisTop(peak, graph.is_binary === true);
    const label = (level: number): string => (level === 0 ? "0" : graph.say(level).replace(".0", ""));
    // The last point covers up to an hour, so it can include a node that has gone down since.
    const live = history.nodes.filter(({ id }) => up.includes(id)).map((node) => node[graph.figure]);
    const value = (at === count - 1 ? folded(live, graph.fold) : all)[at] ?? null;
    const placeOf = (at_ms: number): number => ((at_ms - history.from_ms) / history.step_ms / Math.max(1, count - 1)) * 100;
    return (
        <figure>
            <figcaption>
                {graph.title} <strong>{value === null ? "–" : graph.say(value)}</strong>
            </figcaption>
            <Scale top={top} format={label} />
            <svg
                class={graph.is_bad === true && peak > 1 ? "graph bad" : "graph"}
                viewBox={`0 0 100 ${HEIGHT}`}
                preserveAspectRatio="none"
                role="img"
                aria-label={`${graph.title}: ${all.every((point) => point === null) ? "no data" : `peak ${label(peak)}`}`}
                onPointerMove={(event) => {
                    const box = event.currentTarget.getBoundingClientRect();
                    props.onAt(Math.round(((event.clientX - box.left) / box.width) * (count - 1)));
                }}
                onPointerLeave={() => props.onAt(null)}
            >
                <path class="floor" d={`M0 0h100M0 ${HEIGHT / 2}h100M0 ${HEIGHT}h100`} />
                {history.marks.map((mark) => (
                    <path
                        key={`${mark.at_ms} ${mark.node} ${mark.kind}`}
                        class={BAD.includes(mark.kind) ? "mark bad" : "mark"}
                        d={`M${Math.max(0, Math.min(100, placeOf(mark.at_ms))).toFixed(2)} 0v${HEIGHT}`}
                    />
                ))}
                {graph.is_one ? (
                    <path class="line" d={lineOf(all, top)} />
                ) : (
                    history.nodes.map((node) => (
                        <path key={node.id} class="line of-node" style={colourOf(node.id)} d={lineOf(node[graph.figure], top)} />
                    ))
                )}
                {at < count - 1 && <path class="moment" d={`M${((at / (count - 1)) * 100).toFixed(2)} 0v${HEIGHT}`} />}
            </svg>
        </figure>
    );
}

/** Describes the marks around a time, or the latest incidents if no time is given. */
function happened(history: History, at_ms: number | null): string {
    const near_ms = Math.max(history.step_ms * 2, 20_000);
    const marks =
        at_ms === null
            ? history.marks.filter(({ kind }) => BAD.includes(kind)).slice(-3)
            : history.marks.filter((mark) => Math.abs(mark.at_ms - at_ms) <= near_ms).slice(0, 3);
    if (at_ms === null && marks.length === 0) {
        return "No incidents in this period";
    }
    return marks.map((mark) => `${clock(mark.at_ms)} ${wordsOf(mark)}`).join("; ");
}

export function Charts({ cluster }: { cluster: Cluster }): JSX.Element {
    const [range, setRange] = useState<Range>("hour");
    const { data, error } = useHistory(range);
    const [chosen, setChosen] = useState<number | null>(null);
    const choose = (name: Range): void => {
        setRange(name);
        setChosen(null);
    };
    const count = data?.nodes[0]?.requests_per_second.length ?? 0;
    const at = Math.max(0, Math.min(chosen ?? count - 1, count - 1));
    const up = cluster.nodes.filter((node) => node.up).map(({ id }) => id);
    const is_now = at === count - 1;
    const at_ms = data === null ? 0 : data.from_ms + at * data.step_ms;
    return (
        <section aria-labelledby="history" class="history">
            <header>
                <h2 id="history">History</h2>
                <fieldset class="choice small">
                    <legend class="hidden">Time range</legend>
                    {RANGES.map(([name]) => (
                        <Radio key={name} name="range" checked={name === range} onChange={() => choose(name)}>
                            {name}
                        </Radio>
                    ))}
                </fieldset>
            </header>
            {data === null && (error === null ? <Waiting /> : <Failure error={error} />)}
            {data !== null && count < 2 && <p class="hint">No history has been recorded yet.</p>}
            {data !== null && count >= 2 && (
                <div class="card graphs">
                    {GRAPHS.map((graph) => (
                        <GraphView key={graph.figure} graph={graph} history={data} up={up} at={at} onAt={setChosen} />
                    ))}
                    <Legend history={data} />
                    <div class="axis">
                        <span>{clock(data.from_ms)}</span>
                        <input
                            type="range"
                            aria-label="Point in time"
                            aria-valuetext={is_now ? "now" : `${clock(at_ms)} ${happened(data, at_ms)}`}
                            min={0}
                            max={count - 1}
                            value={at}
                            onInput={(event) => setChosen(Number(event.currentTarget.value))}
                        />
                        <span>{is_now ? "now" : clock(at_ms)}</span>
                        <p class="hint">{happened(data, is_now ? null : at_ms)}</p>
                    </div>
                </div>
            )}
        </section>
    );
}
