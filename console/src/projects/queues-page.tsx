/** The job queues of a project, with their counts. */
import type { JSX } from "preact";

import { either, toName, toQuery } from "../api/bytes";
import type { Project, Queue, Session } from "../api/types";
import { Pager, usePages } from "../collections/pages";
import { QUEUE_POLL_MS, STATES } from "../collections/queue-view";
import { duration, number } from "../format";
import { useDatabase } from "../keys/database";
import { link } from "../route";
import { useGet, useTitle } from "../ui/hooks";
import { Empty, Failure, FiguresHead, Waiting } from "../ui/parts";
import { ProjectHead } from "./project-head";

function QueueRow({ project, queue }: { project: string; queue: Queue }): JSX.Element {
    const show = { key: either(queue.key, queue.key_base64) };
    return (
        <tr>
            <th scope="row">
                <a class="code" href={link({ name: "keys", project, ...useDatabase(), show })}>
                    {toName(either(queue.name, queue.name_base64))}
                </a>
            </th>
            {STATES.map(([state]) => (
                <td key={state} class={state === "dead" && queue.dead > 0 ? "figure dead" : "figure"}>
                    {number(queue[state])}
                </td>
            ))}
            <td class="figure">{duration(queue.oldest_due_age_ms)}</td>
        </tr>
    );
}

function QueueTable({ project, queues }: { project: string; queues: Queue[] }): JSX.Element {
    if (queues.length === 0) {
        return (
            <Empty title="No queue has jobs">
                <p>A queue of kv.queue() appears here while it has jobs or dead letters.</p>
            </Empty>
        );
    }
    return (
        <table>
            <FiguresHead name="Queue" figures={[...STATES.map(([, label]) => label), "Oldest due job"]} />
            <tbody>
                {queues.map((queue) => (
                    <QueueRow key={toQuery(either(queue.key, queue.key_base64))} project={project} queue={queue} />
                ))}
            </tbody>
        </table>
    );
}

export function QueuesPage({ name, session }: { name: string; session: Session }): JSX.Element {
    useTitle(`${name}, queues`);
    const database = useDatabase();
    const pages = usePages();
    const project = useGet<Project>("project", { name }, QUEUE_POLL_MS);
    const { data, error } = useGet<{ queues: Queue[]; next: string | null }>(
        "queues",
        { project: name, ...database, after: pages.cursor },
        QUEUE_POLL_MS,
    );
    return (
        <div class="settings">
            <ProjectHead name={name} project={project.data} session={session} page="queues" />
            <Failure error={error} />
            {data === null ? (
                error === null && <Waiting />
            ) : (
                <>
                    <div class="card scrolls">
                        <QueueTable project={name} queues={data.queues} />
                    </div>
                    <Pager pages={pages} n_rows={data.queues.length} next={data.next} />
                </>
            )}
        </div>
    );
}
