/** The Load tab, which shows why a project is slow or full. It covers all databases. */
import type { JSX } from "preact";

import { either, toName, toQuery } from "../api/bytes";
import { get } from "../api/client";
import type { BigKeys, HotKeys, InDatabase, KeyName, Project, Session } from "../api/types";
import { bytes, rate } from "../format";
import { ProjectHead } from "../projects/project-head";
import { databaseOf, link } from "../route";
import { useGet, useTitle } from "../ui/hooks";
import { Failure, Section, Waiting } from "../ui/parts";
import { DatabaseLabel } from "./database-label";
import { Prefixes } from "./prefixes";
import { ScanStatus, useScan } from "./scan";
import { SlowLog } from "./slow-log";
import { Statistics } from "./statistics";

const EVERY_MS = 5000;
const SHOWN = "10";

type RankedKey = KeyName & InDatabase & { is_cut?: boolean };

function RankedKeys<T extends RankedKey>(props: { project: string; keys: T[]; figure: (entry: T) => string }): JSX.Element {
    const { project, keys, figure } = props;
    return (
        <ol class="ranked">
            {keys.map((entry) => {
                const key = either(entry.key, entry.key_base64);
                const db = String(entry.db ?? 0);
                return (
                    <li key={`${db} ${toQuery(key)}`}>
                        <div>
                            {entry.is_cut === true ? (
                                <span class="code">{toName(key)}…</span>
                            ) : (
                                <a class="code" href={link({ name: "keys", project, ...databaseOf(db), show: { key } })}>
                                    {toName(key)}
                                </a>
                            )}
                            <DatabaseLabel entry={entry} list={keys} />
                        </div>
                        <span>{figure(entry)}</span>
                    </li>
                );
            })}
        </ol>
    );
}

function Hot({ project }: { project: string }): JSX.Element {
    const { data, error } = useGet<HotKeys>("hotkeys", { project, limit: SHOWN }, EVERY_MS);
    if (data === null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    return data.keys.length === 0 ? (
        <p class="hint">No key was requested often in the last minute.</p>
    ) : (
        <RankedKeys project={project} keys={data.keys} figure={(entry) => `${rate(entry.requests_per_second)}/s`} />
    );
}

function Large({ project }: { project: string }): JSX.Element {
    const scan = useScan<BigKeys>({ keys: [], seen: 0, next: "" }, async (found, after, signal) => {
        const page = await get<BigKeys>("bigkeys", { project, limit: SHOWN, after }, { signal });
        const keys = [...found.keys, ...page.keys].sort((one, other) => other.size - one.size).slice(0, Number(SHOWN));
        return { keys, seen: found.seen + page.seen, next: page.next };
    });
    return (
        <>
            <ScanStatus scan={scan} n_keys={scan.found.seen} />
            <RankedKeys project={project} keys={scan.found.keys} figure={(entry) => bytes(entry.size)} />
        </>
    );
}

export function LoadPage({ name, session }: { name: string; session: Session }): JSX.Element {
    useTitle(`${name}, load`);
    const { data, error } = useGet<Project>("project", { name }, EVERY_MS);
    return (
        <div class="settings looking">
            <ProjectHead name={name} project={data} session={session} page="load" />
            <Failure error={error} />
            <Section id="commands" title="Commands" class="card full">
                <Statistics project={name} every_ms={EVERY_MS} />
            </Section>
            <Section id="hot" title="Most requested keys" class="card">
                <Hot project={name} />
            </Section>
            <Section id="prefixes" title="Usage by prefix" class="card">
                <Prefixes project={name} />
            </Section>
            <Section id="large" title="Largest keys" class="card">
                <Large project={name} />
            </Section>
            <Section id="slow" title="Slow operations" class="card full">
                <SlowLog project={name} every_ms={EVERY_MS} />
            </Section>
        </div>
    );
}
