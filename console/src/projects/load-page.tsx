/** The Load tab, which shows a project's hot keys, slow operations and largest keys. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { either, toName, toShown } from "../api/bytes";
import { get } from "../api/client";
import type { BigKey, BigKeys, HotKeys, KeyName, Project, Session, SlowOperations } from "../api/types";
import { ago, bytes, latency, plural, rate } from "../format";
import { useDatabase } from "../keys/database";
import { link } from "../route";
import { asApiError, useLoaded, useNow, useTitle } from "../ui/hooks";
import { Failure, Waiting } from "../ui/parts";
import { ProjectHead } from "./project-head";

const EVERY_MS = 5000;
const SHOWN = "10";
/** The number of scan requests in one round. Each takes a node up to half a second. */
const LOOKS = 10;

function KeyLink({ project, entry }: { project: string; entry: KeyName & { is_cut?: boolean } }): JSX.Element {
    const database = useDatabase();
    const key = either(entry.key, entry.key_base64);
    return entry.is_cut === true ? (
        <span class="code">{toName(key)}…</span>
    ) : (
        <a class="code" href={link({ name: "keys", project, ...database, show: { key } })}>
            {toName(key)}
        </a>
    );
}

function Hot({ project }: { project: string }): JSX.Element {
    const load = (signal: AbortSignal): Promise<HotKeys> => get<HotKeys>("hotkeys", { project, limit: SHOWN }, { signal });
    const { data, error } = useLoaded(project, load, EVERY_MS);
    if (data === null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    return data.keys.length === 0 ? (
        <p class="hint">No keys were requested in the last minute.</p>
    ) : (
        <ol class="ranked">
            {data.keys.map((entry) => (
                <li key={entry.key ?? entry.key_base64}>
                    <KeyLink project={project} entry={entry} />
                    <span>{rate(entry.requests_per_second)}/s</span>
                </li>
            ))}
        </ol>
    );
}

function Slow({ project }: { project: string }): JSX.Element {
    const load = (signal: AbortSignal): Promise<SlowOperations> => get<SlowOperations>("slowlog", { project }, { signal });
    const { data, error } = useLoaded(project, load, EVERY_MS);
    const now = useNow();
    if (data === null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    return data.operations.length === 0 ? (
        <p class="hint">No slow operations since the nodes started.</p>
    ) : (
        <ol class="ranked">
            {data.operations.map((operation) => (
                <li key={`${operation.node} ${operation.id}`} class={operation.failed ? "failed" : ""}>
                    <span>
                        <span class="code">{operation.words.map(toShown).join(" ")}</span>{" "}
                        <span class="hint">
                            {ago(now - operation.at_ms)}, by {operation.name === "" ? operation.client : operation.name} through
                            node {operation.node}
                            {operation.failed && ", with an error"}
                        </span>
                    </span>
                    <span>{latency(operation.duration_us)}</span>
                </li>
            ))}
        </ol>
    );
}

interface Looked {
    keys: BigKey[];
    seen: number;
    next: string | null;
}

/** Finds the largest keys by scanning the project in rounds of a few seconds. */
function Large({ project }: { project: string }): JSX.Element {
    const database = useDatabase();
    const [looked, setLooked] = useState<Looked>({ keys: [], seen: 0, next: "" });
    const [round, setRound] = useState(0);
    const [is_busy, setBusy] = useState(true);
    const [failure, setFailure] = useState<unknown>(null);
    useEffect(() => {
        const abort = new AbortController();
        const look = async (): Promise<void> => {
            let known = looked;
            for (let at = 0; at < LOOKS && known.next !== null; at++) {
                const after = known.next === "" ? {} : { after: known.next };
                const page = await get<BigKeys>("bigkeys", { project, ...database, limit: SHOWN, ...after }, { signal: abort.signal });
                const keys = [...known.keys, ...page.keys].sort((one, other) => other.size - one.size).slice(0, Number(SHOWN));
                known = { keys, seen: known.seen + page.seen, next: page.next };
                setLooked(known);
            }
        };
        setBusy(true);
        setFailure(null);
        look()
            .catch((caught: unknown) => (abort.signal.aborted ? undefined : setFailure(caught)))
            .finally(() => (abort.signal.aborted ? undefined : setBusy(false)));
        return () => abort.abort();
    }, [project, round]);
    return (
        <>
            <p class="hint" role="status">
                {looked.next === null ? `Scanned all ${plural(looked.seen, "key")}` : `Scanned ${plural(looked.seen, "key")} so far`}
            </p>
            <ol class="ranked">
                {looked.keys.map((entry) => (
                    <li key={entry.key ?? entry.key_base64}>
                        <KeyLink project={project} entry={entry} />
                        <span>{bytes(entry.size)}</span>
                    </li>
                ))}
            </ol>
            {failure !== null && <Failure error={asApiError(failure)} />}
            {!is_busy && looked.next !== null && (
                <button type="button" class="start" onClick={() => setRound(round + 1)}>
                    Scan more keys
                </button>
            )}
        </>
    );
}

export function LoadPage({ name, session }: { name: string; session: Session }): JSX.Element {
    useTitle(`${name}, load`);
    const { data, error } = useLoaded(name, (signal) => get<Project>("project", { name }, { signal }), EVERY_MS);
    return (
        <div class="settings looking">
            <ProjectHead name={name} project={data} session={session} page="load" />
            {error !== null && <Failure error={error} />}
            <section class="card" aria-labelledby="hot">
                <h2 id="hot">Most requested keys</h2>
                <Hot project={name} />
            </section>
            <section class="card" aria-labelledby="large">
                <h2 id="large">Largest keys</h2>
                <Large project={name} />
            </section>
            <section class="card" aria-labelledby="slow">
                <h2 id="slow">Slow operations</h2>
                <Slow project={name} />
            </section>
        </div>
    );
}
