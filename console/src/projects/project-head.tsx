/** The header that all pages of a project share. */
import type { JSX } from "preact";

import type { Project, Session } from "../api/types";
import { bytes, capitalized, number, rate } from "../format";
import { DatabaseSelect, useDatabase } from "../keys/database";
import { go, link } from "../route";
import { Meter } from "../ui/parts";

const DATABASE_TABS = ["keys", "queues", "prompt"] as const;
const TABS = [...DATABASE_TABS, "load", "usage", "connect", "settings"] as const;
export type Tab = (typeof TABS)[number];

function hasDatabase(tab: Tab): boolean {
    return DATABASE_TABS.some((each) => each === tab);
}

export function QuotaMeter({ label, project }: { label: string; project: Project }): JSX.Element {
    return (
        <Meter
            label={label}
            used={project.used_bytes}
            evictable={project.evictable_bytes}
            limit={project.quota_bytes}
            text={`${bytes(project.used_bytes)} of ${bytes(project.quota_bytes)}`}
        />
    );
}

export function ProjectHead(props: {
    name: string;
    project: Project | null;
    session: Session;
    page: Tab;
}): JSX.Element {
    const { name, project, session, page } = props;
    const database = useDatabase();
    const has_settings = session.may.tokens || session.may.quota || session.may.delete;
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
                        <strong>{number(project.keys)}</strong> {project.keys === 1 ? "key" : "keys"}
                    </p>
                    {typeof project.requests_per_second === "number" && (
                        <p>
                            <strong>{rate(project.requests_per_second)}</strong> requests/s
                        </p>
                    )}
                    <QuotaMeter label="Quota" project={project} />
                </div>
            )}
            <nav aria-label="Project" class="tabs">
                {TABS.filter((tab) => tab !== "settings" || has_settings).map((tab) => (
                    <a
                        key={tab}
                        href={link({ name: tab, project: name, ...(hasDatabase(tab) ? database : {}) })}
                        aria-current={page === tab ? "page" : undefined}
                    >
                        {capitalized(tab)}
                    </a>
                ))}
                {hasDatabase(page) && <DatabaseSelect onSelect={(selected) => go({ name: page, project: name, ...selected })} />}
            </nav>
        </header>
    );
}
