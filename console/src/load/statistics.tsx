/** A project's command counts, errors, latency and hit rate, summed over all nodes. */
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { get } from "../api/client";
import type { CommandStats, ProjectStats } from "../api/types";
import { clock, latency, number, percent, plural, rate } from "../format";
import { useLoaded } from "../ui/hooks";
import { Button, Failure, FiguresHead, Waiting } from "../ui/parts";

const SHOWN = 6;

interface Sample extends ProjectStats {
    at_ms: number;
}

/** Returns null if the samples are not comparable, because a node has restarted or has answered only one of them. */
function callsPerSecond(command: CommandStats, now: Sample, before: Sample | null): number | null {
    if (before?.nodes !== now.nodes || before.since_ms !== now.since_ms) {
        return null;
    }
    const calls = command.calls - (before.commands.find(({ name }) => name === command.name)?.calls ?? 0);
    return calls < 0 ? null : (1000 * calls) / (now.at_ms - before.at_ms);
}

function Totals({ stats }: { stats: ProjectStats }): JSX.Element {
    const facts = [
        ["Calls", number(stats.calls), ""],
        ["Errors", number(stats.failed), stats.errors.map(({ code, count }) => `${number(count)} ${code}`).join(", ")],
        ["Hit rate", percent(stats.hits, stats.hits + stats.misses), `${plural(stats.hits, "hit")}, ${plural(stats.misses, "miss", "misses")}`],
        ["Connections", number(stats.connections), stats.blocked > 0 ? `${number(stats.blocked)} blocked` : ""],
    ];
    return (
        <dl class="key-facts">
            {facts.map(([label, value, detail]) => (
                <div key={label}>
                    <dt>{label}</dt>
                    <dd>
                        <strong>{value}</strong> <span class="hint">{detail !== "" && `(${detail ?? ""})`}</span>
                    </dd>
                </div>
            ))}
        </dl>
    );
}

function CommandTable({ now, before, shown }: { now: Sample; before: Sample | null; shown: CommandStats[] }): JSX.Element {
    return (
        <div class="scrolls" role="group" aria-label="Statistics by command" tabIndex={0}>
            <table class="figures">
                <FiguresHead name="Command" figures={["Calls", "Calls/s", "Errors", "Total time", "Median", "p99", "Slowest"]} />
                <tbody>
                    {shown.map((command) => (
                        <tr key={command.name}>
                            <th scope="row" class="code">
                                {command.name.replace("|", " ").toUpperCase()}
                            </th>
                            <td class="figure">{number(command.calls)}</td>
                            <td class="figure">{rate(callsPerSecond(command, now, before))}</td>
                            <td class={command.failed > 0 ? "figure failed" : "figure"}>{number(command.failed)}</td>
                            {[command.total_us, command.p50_us, command.p99_us, command.max_us].map((us, at) => (
                                <td key={at} class="figure">
                                    {latency(us)}
                                </td>
                            ))}
                        </tr>
                    ))}
                </tbody>
            </table>
        </div>
    );
}

export function Statistics({ project, every_ms }: { project: string; every_ms: number }): JSX.Element {
    const latest = useRef<Sample | null>(null);
    const load = async (signal: AbortSignal): Promise<{ now: Sample; before: Sample | null }> => {
        const before = latest.current;
        latest.current = { ...(await get<ProjectStats>("stats", { project }, { signal })), at_ms: performance.now() };
        return { now: latest.current, before };
    };
    const { data, error } = useLoaded(project, load, every_ms);
    const [shows_all, setShowsAll] = useState(false);
    if (data === null || error !== null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    const { commands, since_ms, nodes } = data.now;
    const notable = commands.filter((command, at) => at < SHOWN || command.failed > 0);
    if (commands.length === 0) {
        return <p class="hint">No commands have been counted yet.</p>;
    }
    return (
        <>
            <Totals stats={data.now} />
            <CommandTable {...data} shown={shows_all ? commands : notable} />
            <div class="spread">
                <p class="hint">
                    Counted on {plural(nodes, "node")} since {clock(since_ms)}, in all databases. The scans of this console count as BROWSE.
                </p>
                {commands.length > notable.length && (
                    <Button class="quiet inline" onClick={() => setShowsAll(!shows_all)}>
                        {shows_all ? "Show fewer" : `Show all ${commands.length} commands`}
                    </Button>
                )}
            </div>
        </>
    );
}
