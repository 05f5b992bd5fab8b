/** A project's daily usage, beside its quota and limits. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Session, UsageDay } from "../api/types";
import { bytes, latency, number } from "../format";
import { useGet } from "../ui/hooks";
import { Failure, Radio, Waiting } from "../ui/parts";
import { axisTop, Scale } from "../ui/scale";
import { LimitsCard } from "./limits";
import { ProjectTab } from "./project-tab";

const RANGES = [7, 30, 62];

interface Chart {
    title: string;
    field: Exclude<keyof UsageDay, "date">;
    format: (value: number) => string;
}

const CHARTS: Chart[] = [
    { title: "Reads", field: "reads", format: number },
    { title: "Writes", field: "writes", format: number },
    { title: "Received from clients", field: "bytes_received", format: bytes },
    { title: "Sent to clients", field: "bytes_sent", format: bytes },
    { title: "Script CPU time", field: "script_cpu_us", format: (us) => (us === 0 ? "0" : latency(us)) },
    { title: "Refused requests", field: "refused", format: number },
    { title: "Extra work of costly requests", field: "extra_work", format: number },
    { title: "Evicted keys", field: "evicted_keys", format: number },
    { title: "Stored size", field: "stored_bytes", format: bytes },
];

const compact = new Intl.NumberFormat("en", { notation: "compact" });

function Bars(props: { chart: Chart; days: UsageDay[]; at: number; onAt: (at: number) => void }): JSX.Element {
    const { title, field, format } = props.chart;
    const values = props.days.map((day) => day[field] ?? 0);
    const peak = Math.max(0, ...values);
    const top = axisTop(peak, format === bytes);
    const is_size = field === "stored_bytes";
    const summary = is_size ? `peak ${format(peak)}` : `total ${format(values.reduce((sum, value) => sum + value, 0))}`;
    return (
        <figure class={field}>
            <figcaption>
                {title} <strong>{format(values[props.at] ?? 0)}</strong>
            </figcaption>
            <Scale top={top} format={format === number ? (value) => compact.format(value) : format} />
            <svg class="graph" viewBox={`0 0 ${values.length} 100`} preserveAspectRatio="none" role="img" aria-label={`${title} by day`}>
                <path d={[0, 50, 100].map((y) => `M0 ${y}h${values.length}`).join("")} />
                {values.map((value, at) => {
                    const height = value === 0 ? 0 : Math.max(2, (100 * value) / top);
                    return (
                        <g key={at} class={at === props.at ? "selected" : ""} onPointerMove={() => props.onAt(at)}>
                            <rect class="day" x={at} width={1} height={100} />
                            <rect x={at + 0.15} y={100 - height} width={0.7} height={height} />
                        </g>
                    );
                })}
            </svg>
            <p class="hint">
                {values.length}-day {summary}
            </p>
        </figure>
    );
}

function DailyCharts({ days }: { days: UsageDay[] }): JSX.Element {
    const [at, setAt] = useState(days.length - 1);
    return (
        <div class="graphs">
            <div class="axis">
                <span>{days[0]?.date}</span>
                <input
                    type="range"
                    aria-label="Day"
                    aria-valuetext={days[at]?.date}
                    min={0}
                    max={days.length - 1}
                    value={at}
                    onInput={(event) => setAt(Number(event.currentTarget.value))}
                />
                <span>today</span>
                <p class="hint">
                    Showing <strong>{days[at]?.date}</strong> (UTC). New requests can take a minute to appear.
                </p>
            </div>
            {CHARTS.map((chart) => (
                <Bars key={chart.field} chart={chart} days={days} at={at} onAt={setAt} />
            ))}
        </div>
    );
}

function Usage({ name }: { name: string }): JSX.Element {
    const { data, error } = useGet<{ days: UsageDay[] }>("project/usage", { name }, 10_000);
    const [range, setRange] = useState(30);
    return (
        <section class="card" aria-labelledby="usage">
            <header class="spread">
                <h2 id="usage">Daily usage</h2>
                <fieldset class="choice small">
                    <legend class="hidden">Time range</legend>
                    {RANGES.map((days) => (
                        <Radio key={days} name="range" checked={days === range} onChange={() => setRange(days)}>
                            {days} days
                        </Radio>
                    ))}
                </fieldset>
            </header>
            <Failure error={error} />
            {data === null ? error === null && <Waiting /> : <DailyCharts key={range} days={data.days.slice(-range)} />}
        </section>
    );
}

export function UsagePage({ name, session }: { name: string; session: Session }): JSX.Element {
    return (
        <ProjectTab name={name} session={session} page="usage">
            {(project) => (
                <div class="settings usage">
                    <LimitsCard name={name} project={project} may_change={session.may.quota} />
                    <Usage name={name} />
                </div>
            )}
        </ProjectTab>
    );
}
