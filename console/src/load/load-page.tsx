/** The Load tab, which shows why a project is slow or full. */
import type { JSX } from "preact";

import { either, toName } from "../api/bytes";
import { get } from "../api/client";
import type { BigKeys, HotKeys, KeyName, Project, Session } from "../api/types";
import { bytes, rate } from "../format";
import { useDatabase } from "../keys/database";
import { ProjectHead } from "../projects/project-head";
import { link } from "../route";
import { useLoaded, useTitle } from "../ui/hooks";
import { Failure, Waiting } from "../ui/parts";
import { Prefixes } from "./prefixes";
import { ScanStatus, useScan } from "./scan";
import { SlowLog } from "./slow-log";
import { Statistics } from "./statistics";

const EVERY_MS = 5000;
const SHOWN = "10";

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
        <p class="hint">No key was requested often in the last minute.</p>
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

function Large({ project }: { project: string }): JSX.Element {
    const database = useDatabase();
    const scan = useScan<BigKeys>({ keys: [], seen: 0, next: "" }, async (found, after, signal) => {
        const page = await get<BigKeys>("bigkeys", { project, ...database, limit: SHOWN, after }, { signal });
        const keys = [...found.keys, ...page.keys].sort((one, other) => other.size - one.size).slice(0, Number(SHOWN));
        return { keys, seen: found.seen + page.seen, next: page.next };
    });
    return (
        <>
            <ScanStatus scan={scan} n_keys={scan.found.seen} />
            <ol class="ranked">
                {scan.found.keys.map((entry) => (
                    <li key={entry.key ?? entry.key_base64}>
                        <KeyLink project={project} entry={entry} />
                        <span>{bytes(entry.size)}</span>
                    </li>
                ))}
            </ol>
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
            <section class="card full" aria-labelledby="commands">
                <h2 id="commands">Commands</h2>
                <Statistics project={name} every_ms={EVERY_MS} />
            </section>
            <section class="card" aria-labelledby="hot">
                <h2 id="hot">Most requested keys</h2>
                <Hot project={name} />
            </section>
            <section class="card" aria-labelledby="prefixes">
                <h2 id="prefixes">Usage by prefix</h2>
                <Prefixes project={name} />
            </section>
            <section class="card" aria-labelledby="large">
                <h2 id="large">Largest keys</h2>
                <Large project={name} />
            </section>
            <section class="card full" aria-labelledby="slow">
                <h2 id="slow">Slow operations</h2>
                <SlowLog project={name} every_ms={EVERY_MS} />
            </section>
        </div>
    );
}
