/** A project's slow operations. Repeated ones are grouped, so that a frequent cause stands out. */
import type { JSX } from "preact";

import { toShown } from "../api/bytes";
import type { SlowOperation } from "../api/types";
import { ago, latency, plural } from "../format";
import { useGet, useNow } from "../ui/hooks";
import { Failure, Waiting } from "../ui/parts";
import { ScriptSource } from "./script-source";

interface Group {
    name: string;
    slowest: SlowOperation;
    operations: SlowOperation[];
    total_us: number;
    cpu_us: number;
}

function cpuUs(operation: SlowOperation): number {
    return 1000 * (operation.script_cpu_ms ?? 0);
}

/** Groups operations by their script, or else by their command. Nodes of earlier releases name a script only in `words`. */
function groupsOf(operations: SlowOperation[]): Group[] {
    const groups = new Map<string, Group>();
    for (const operation of operations) {
        const command = operation.words[0]?.toUpperCase() ?? "";
        const name = operation.script || (command.startsWith("EVAL") ? `${command} ${operation.words[1] ?? ""}` : command);
        const group = groups.get(name) ?? { name, slowest: operation, operations: [], total_us: 0, cpu_us: 0 };
        group.operations.push(operation);
        group.total_us += operation.duration_us;
        group.cpu_us += cpuUs(operation);
        const excess_us = cpuUs(operation) - cpuUs(group.slowest) || operation.duration_us - group.slowest.duration_us;
        group.slowest = excess_us > 0 ? operation : group.slowest;
        groups.set(name, group);
    }
    return [...groups.values()].sort((one, other) => other.cpu_us - one.cpu_us || other.total_us - one.total_us);
}

function Operation({ operation, now }: { operation: SlowOperation; now: number }): JSX.Element {
    return (
        <>
            <div>
                <p class="code">{operation.words.map(toShown).join(" ").replaceAll("\\u000a", "\\n")}</p>
                <p class="hint">
                    {ago(now - operation.at_ms)}, by {operation.name === "" ? operation.client : operation.name} through node {operation.node}
                    {(operation.db ?? 0) !== 0 && `, in database ${operation.db}`}
                    {operation.wait && `, mostly waiting for ${operation.wait.replace("_", " ")}`}
                    {operation.failed && ", with an error"}
                    {cpuUs(operation) > 0 && <strong>, used {latency(cpuUs(operation))} of CPU time</strong>}
                </p>
            </div>
            <span class={operation.failed ? "failed" : ""}>{latency(operation.duration_us)}</span>
        </>
    );
}

export function SlowLog({ project, every_ms }: { project: string; every_ms: number }): JSX.Element {
    const { data, error } = useGet<{ operations: SlowOperation[] }>("slowlog", { project, limit: "200" }, every_ms);
    const now = useNow();
    if (data === null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    if (data.operations.length === 0) {
        return <p class="hint">No slow operations since the nodes started.</p>;
    }
    return (
        <>
            <p class="hint">
                Each command or script is shown with its slowest call. Scripts that used much CPU time come first. The other calls may
                only have waited for them.
            </p>
            <ol class="ranked">
                {groupsOf(data.operations).map(({ name, slowest, operations, total_us }) => (
                    <li key={name}>
                        <Operation operation={slowest} now={now} />
                        {slowest.script ? <ScriptSource project={project} sha={slowest.script} /> : null}
                        {operations.length > 1 && (
                            <details>
                                <summary class="hint">
                                    {plural(operations.length, "slow call")}, {latency(total_us / operations.length)} on average
                                </summary>
                                <ol>
                                    {operations.map((operation) => (
                                        <li key={`${operation.node} ${operation.id}`}>
                                            <Operation operation={operation} now={now} />
                                        </li>
                                    ))}
                                </ol>
                            </details>
                        )}
                    </li>
                ))}
            </ol>
        </>
    );
}
