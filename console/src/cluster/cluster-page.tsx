/** The cluster overview. It shows the overall health, then problems and their remedies, and then metrics. */
import type { JSX } from "preact";

import type { Cluster, Problem } from "../api/types";
import { capitalized, clock, duration, plural } from "../format";
import { type Loaded, useNow, useTitle } from "../ui/hooks";
import { Failure, Icon, Section, type Tone, Waiting } from "../ui/parts";
import { BackupsView } from "./backups";
import { Charts } from "./charts";
import { Events } from "./events";
import { sinceOf, useMarks } from "./history";
import { AffectedProjects, impactOf } from "./impact";
import { NodeCard } from "./node-card";
import { Progress } from "./progress";
import { groupProblems, isRoutine } from "./reasons";
import { Shards } from "./shards";

interface Headline {
    tone: Tone;
    title: string;
    /** The cause of the problem. */
    why: string;
    /** Pairs of a question that an on-call operator would ask and its answer. */
    answers: [string, string][];
    seen: string;
}

/** Splits a message such as "node 2 is down: connection refused" into the problem and its cause. */
function partsOf(text: string): [string, string] {
    const at = text.indexOf(": ");
    const what = at < 0 ? text : text.slice(0, at);
    return [capitalized(what), at < 0 ? "" : text.slice(at)];
}

/** Shows a remedy, and formats its commands as code. A command extends to the end of its clause. */
function Cure({ text }: { text: string }): JSX.Element {
    const parts = text.split(/(\b(?:invoke-kv|systemctl)(?: [\w./-]*\w)+)/);
    return <>{parts.map((part, at) => (at % 2 === 1 ? <code key={at}>{part}</code> : part))}</>;
}

function headlineOf(cluster: Cluster, problem: Problem | undefined, since_ms: number | null): Headline {
    const up = cluster.nodes.filter((node) => node.up).length;
    const nodes = up === cluster.nodes.length ? plural(up, "node") : `${up} of ${plural(cluster.nodes.length, "node")} up`;
    const seen = `${nodes}, ${plural(cluster.shards.length, "shard")}, as seen by node ${cluster.node}`;
    if (problem === undefined) {
        return { tone: "good", title: "The cluster is healthy", why: "", answers: [], seen };
    }
    const [title, why] = partsOf(problem.text);
    const since: [string, string][] =
        since_ms === null ? [] : [["Since", `${clock(since_ms)}, ${duration(cluster.time_ms - since_ms)} ago`]];
    return {
        tone: cluster.state === "down" ? "critical" : problem.severity,
        title,
        why,
        answers: [["What to do", problem.cure], ["Who is affected", impactOf(cluster).text], ...since],
        seen,
    };
}

function offline(silent_ms: number): Headline {
    return {
        tone: "critical",
        title: "Cannot reach the cluster",
        why: " from this browser",
        answers: [
            ["What to do", "Check the nodes and the network. The console retries automatically."],
            ["Since", `${clock(Date.now() - silent_ms)}, ${duration(silent_ms)} ago`],
        ],
        seen: "Showing the last known state",
    };
}

function Verdict({ headline, affected }: { headline: Headline; affected: number[] }): JSX.Element {
    const { tone, title, why, answers, seen } = headline;
    return (
        <section class={`verdict ${tone}`} aria-label="State of the cluster">
            <span class="badge">
                <Icon name={tone === "plain" ? "good" : tone} />
            </span>
            <div role="status">
                <h1>
                    {title}
                    {why !== "" && <span class="why">{why}</span>}
                </h1>
                {answers.length > 0 && (
                    <dl>
                        {answers.map(([question, answer]) => (
                            <div key={question}>
                                <dt>{question}</dt>
                                <dd>
                                    <Cure text={answer} />
                                </dd>
                            </div>
                        ))}
                    </dl>
                )}
                {affected.length > 0 && <AffectedProjects shards={affected} />}
                <p>{seen}</p>
            </div>
        </section>
    );
}

function Problems({ problems }: { problems: Problem[] }): JSX.Element {
    return (
        <ul class="problems card" aria-label="Other problems">
            {groupProblems(problems).map(([problem, ...similar]) => (
                <li key={`${problem.code ?? problem.text} ${problem.cause ?? ""} ${problem.severity}`} class={problem.severity}>
                    <strong>{partsOf(problem.text).join("")}</strong> <span class="hint">
                        <Cure text={problem.cure} />
                    </span>
                    {similar.length > 0 && (
                        <details>
                            <summary>{plural(similar.length, "similar problem")}</summary>
                            {similar.map(({ text }) => (
                                <p key={text}>{capitalized(text)}</p>
                            ))}
                        </details>
                    )}
                </li>
            ))}
        </ul>
    );
}

export function ClusterPage({ loaded, may_list }: { loaded: Loaded<Cluster | null>; may_list: boolean }): JSX.Element {
    useTitle("Cluster");
    const { data, error, at_ms, reload } = loaded;
    const now = useNow();
    const work = data?.problems.filter((problem) => isRoutine(data, problem)) ?? [];
    const problems = data?.problems.filter((problem) => !work.includes(problem)) ?? [];
    const worst = problems.find((problem) => problem.severity === "critical") ?? problems[0];
    const marks = useMarks(worst !== undefined);
    if (data === null) {
        return error !== null ? <Failure error={error} retry={reload} /> : <Waiting lines={8} />;
    }
    const is_offline = error !== null && error.status === 0;
    const since_ms = worst === undefined ? null : sinceOf(worst, data, marks);
    const headline = is_offline ? offline(now - at_ms) : headlineOf(data, worst, since_ms);
    const rest = is_offline ? [] : problems.filter((problem) => problem !== worst);
    return (
        <div class={is_offline ? "cluster offline" : "cluster"}>
            <Verdict headline={headline} affected={may_list && !is_offline ? impactOf(data).shards : []} />
            {error !== null && !is_offline && <Failure error={error} />}
            {rest.length > 0 && <Problems problems={rest} />}
            {work.length > 0 && <Progress cluster={data} work={work} />}
            <Section id="nodes" title="Nodes">
                <ul class="nodes">
                    {data.nodes.map((node) => (
                        <NodeCard key={node.id} node={node} cluster={data} />
                    ))}
                </ul>
            </Section>
            <BackupsView cluster={data} />
            <Charts cluster={data} />
            <Shards cluster={data} />
            <Events cluster={data} />
        </div>
    );
}
