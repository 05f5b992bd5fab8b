/** What stands above the pages of a project. */
import type { JSX } from "preact";

import type { Project, Session } from "../api/types";
import { bytes, capitalized, number, rate } from "../format";
import { DatabaseSelect, useDatabase } from "../keys/database";
import { go, link } from "../route";
import { Meter } from "../ui/parts";

export function ProjectHead(props: {
    name: string;
    project: Project | null;
    session: Session;
    page: "keys" | "queues" | "load" | "settings";
}): JSX.Element {
    const { name, project, session, page } = props;
    const database = useDatabase();
    return (
        <header class="project-head">
            <div>
                {session.may.projects && (
                    <a class="up" href={link({ name: "projects" })}>
                        Projects
                    </a>
                )}
                <h1 class="wraps">{name}</h1>
            </div>
            {project !== null && (
                <div class="project-facts">
                    <p>
                        <strong>{number(project.keys)}</strong> keys
                    </p>
                    {typeof project.requests_per_second === "number" && (
                        <p>
                            <strong>{rate(project.requests_per_second)}</strong> requests/s
                        </p>
                    )}
                    <Meter
                        label="Quota"
                        used={project.used_bytes}
                        limit={project.quota_bytes}
                        text={`${bytes(project.used_bytes)} of ${bytes(project.quota_bytes)}`}
                    />
                </div>
            )}
            <nav aria-label="Project" class="tabs">
                {(["keys", "queues", "load"] as const).map((tab) => (
                    <a key={tab} href={link({ name: tab, project: name, ...database })} aria-current={page === tab ? "page" : undefined}>
                        {capitalized(tab)}
                    </a>
                ))}
                {(session.may.tokens || session.may.quota || session.may.delete) && (
                    <a
                        href={link({ name: "settings", project: name })}
                        aria-current={props.page === "settings" ? "page" : undefined}
                    >
                        Settings
                    </a>
                )}
                {page !== "settings" && <DatabaseSelect onSelect={(selected) => go({ name: page, project: name, ...selected })} />}
            </nav>
        </header>
    );
}
