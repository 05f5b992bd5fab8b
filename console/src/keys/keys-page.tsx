/** Shows a project's keys on the left, and the selected key on the right. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import type { Bytes } from "../api/bytes";
import type { Project, Session } from "../api/types";
import { ProjectHead } from "../projects/project-head";
import { go, link, type Shown } from "../route";
import { useGet, useSettled, useTitle } from "../ui/hooks";
import { Button, Empty, Failure, Icon, Search, Waiting } from "../ui/parts";
import { ChangesView } from "./changes-view";
import { useDatabase } from "./database";
import { NewKey } from "./editor";
import { DeleteMany } from "./delete-many";
import { KeyList, useTree } from "./key-list";
import { KeyPanel } from "./key-panel";
import { Export, Import } from "./transfer";
import { type Live, useChanges } from "./use-changes";

const EVERY_MS = 5000;
/** The first read waits this long for the watch. If the watch starts later, the keys are read again. */
const WATCH_START_MS = 1000;
const DELIMITERS = [
    [":", "Group by :"],
    ["/", "Group by /"],
    [".", "Group by ."],
    ["", "No folders"],
] as const;

function Beside(props: {
    project: string;
    shown: Shown | undefined;
    session: Session;
    live: Live;
    is_on: boolean;
    round: number | null;
}): JSX.Element {
    const { project, shown, live } = props;
    const database = useDatabase();
    const close = (): void => go({ name: "keys", project, ...database });
    if (shown === "new") {
        return (
            <NewKey project={project} onCancel={close} onDone={(key) => go({ name: "keys", project, ...database, show: { key } })} />
        );
    }
    if (typeof shown === "object") {
        return props.round === null ? (
            <Waiting />
        ) : (
            <KeyPanel
                project={project}
                name={shown.key}
                may_write={props.session.may.write}
                may_leave_project={props.session.may.projects}
                change={live.of_chosen}
                round={props.round}
            />
        );
    }
    return <ChangesView project={project} live={live} is_on={props.is_on} />;
}

function Tools(props: {
    filter: string;
    delimiter: string;
    is_on: boolean;
    onFilter: (text: string) => void;
    onDelimiter: (text: string) => void;
    onSwitch: () => void;
    onReload: () => void;
}): JSX.Element {
    return (
        <div class="tools" role="search">
            <Search label="Find keys" placeholder="Part of a key, or user:*:name" text={props.filter} onText={props.onFilter} />
            <select
                aria-label="Folders"
                value={props.delimiter}
                onChange={(event) => props.onDelimiter(event.currentTarget.value)}
            >
                {DELIMITERS.map(([value, label]) => (
                    <option key={value} value={value}>
                        {label}
                    </option>
                ))}
            </select>
            <Button aria-pressed={props.is_on} class="live" onClick={props.onSwitch}>
                Live
            </Button>
            <Button class="quiet square" aria-label="Reload the keys" onClick={props.onReload}>
                <Icon name="refresh" />
            </Button>
        </div>
    );
}

export function KeysPage(props: { name: string; shown: Shown | undefined; session: Session }): JSX.Element {
    const { name, shown, session } = props;
    const database = useDatabase();
    useTitle(name);
    const project = useGet<Project>("project", { name }, EVERY_MS);
    const [filter, setFilter] = useState("");
    const [delimiter, setDelimiter] = useState<string>(":");
    const [round, setRound] = useState<number | null>(null);
    const [is_on, setOn] = useState(true);
    const [dialog, setDialog] = useState<"import" | "export" | "delete" | null>(null);
    const [folder, setFolder] = useState<Bytes | null>(null);
    const settled = useSettled(filter.trim());
    const reread = (): void => setRound((count) => (count === null ? 0 : count + 1));
    useEffect(() => {
        const timer = setTimeout(() => setRound((count) => count ?? 0), WATCH_START_MS);
        return () => clearTimeout(timer);
    }, []);
    const chosen = typeof shown === "object" ? shown.key : null;
    const tree = useTree(name, settled, delimiter, round, chosen);
    const live = useChanges({ project: name, is_on, tree, chosen, reread });

    if (project.error?.code === "NOPROJECT") {
        return (
            <Empty title={`There is no project ${name}`}>
                <a href={link({ name: "projects" })}>See all projects</a>
            </Empty>
        );
    }
    return (
        <div class="project">
            <ProjectHead name={name} project={project.data} session={session} page="keys" />
            <Failure error={project.error} />
            <div class={shown === undefined ? "split" : "split showing"}>
                <section class="card list" aria-label="All keys">
                    <Tools
                        filter={filter}
                        delimiter={delimiter}
                        is_on={is_on}
                        onFilter={setFilter}
                        onDelimiter={setDelimiter}
                        onSwitch={() => setOn(!is_on)}
                        onReload={reread}
                    />
                    <KeyList
                        key={`${delimiter} ${settled}`}
                        project={name}
                        tree={tree}
                        filter={settled}
                        chosen={chosen}
                        onChoose={(key) => go({ name: "keys", project: name, ...database, show: { key } })}
                        onFolder={setFolder}
                    />
                    <footer>
                        {session.may.write && (
                            <a class="button" href={link({ name: "keys", project: name, ...database, show: "new" })}>
                                <Icon name="plus" /> Add key
                            </a>
                        )}
                        <a class="button quiet" href={link({ name: "keys", project: name, ...database, show: "changes" })}>
                            Changes
                        </a>
                        {session.may.write && (
                            <Button class="quiet" onClick={() => setDialog("import")}>
                                Import
                            </Button>
                        )}
                        <Button class="quiet" onClick={() => setDialog("export")}>
                            Export
                        </Button>
                        {session.may.write && (
                            <Button class="quiet" onClick={() => setDialog("delete")}>
                                Delete keys
                            </Button>
                        )}
                    </footer>
                </section>
                <section class="card beside" aria-label="Details">
                    <a class="button quiet only-narrow start" href={link({ name: "keys", project: name, ...database })}>
                        <Icon name="back" /> All keys
                    </a>
                    <Beside project={name} shown={shown} session={session} live={live} is_on={is_on} round={round} />
                </section>
            </div>
            {dialog === "export" && <Export project={name} onClose={() => setDialog(null)} />}
            {dialog === "delete" && (
                <DeleteMany
                    project={name}
                    typed={settled !== "" ? settled : typeof folder === "string" ? `${folder}*` : ""}
                    onClose={() => {
                        setDialog(null);
                        reread();
                    }}
                />
            )}
            {dialog === "import" && <Import project={name} onClose={() => setDialog(null)} onDone={reread} />}
        </div>
    );
}
