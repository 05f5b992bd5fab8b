/** Lists all projects, and loads further pages as the user scrolls. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { toName } from "../api/bytes";
import { type ApiError, get } from "../api/client";
import type { Project, ProjectPage, Session } from "../api/types";
import { AffectedProjects } from "../cluster/impact";
import { bytes, number, numbered, plural, rate } from "../format";
import { go } from "../route";
import { asApiError, useSettled, useTitle } from "../ui/hooks";
import { Button, Empty, Failure, Icon, Notice, Search, Waiting } from "../ui/parts";
import { type Scroller, VirtualRows } from "../ui/virtual-rows";
import { NewProject } from "./new-project";

const PAGE = 200;
const EVERY_MS = 5000;

interface List extends ProjectPage {
    search: string;
}

async function ask(search: string, after: string | null): Promise<ProjectPage> {
    const query = { search, limit: String(PAGE), ...(after === null ? {} : { after }) };
    try {
        return await get<ProjectPage>("projects", { ...query, partial: "true" });
    } catch (caught) {
        // During an upgrade the page may fail over to an older node, which rejects `partial`.
        if (asApiError(caught).status !== 400) {
            throw caught;
        }
        return get<ProjectPage>("projects", query);
    }
}

interface Projects {
    list: List | null;
    error: ApiError | null;
    more: () => void;
}

/** Loads the projects page by page. Only the first page is refreshed periodically. */
function useProjects(search: string): Projects {
    const [list, setList] = useState<List | null>(null);
    const [error, setError] = useState<ApiError | null>(null);
    const is_reading = useRef(false);
    const wanted = useRef(search);
    wanted.current = search;

    const read = async (after: string | null): Promise<void> => {
        try {
            const page = await ask(search, after);
            setError(null);
            setList((before) => {
                if (wanted.current !== search) {
                    return before;
                }
                const old = before?.search === search ? before : null;
                if (after !== null) {
                    return { ...page, search, projects: [...(old?.projects ?? []), ...page.projects] };
                }
                // Keep the projects of the later pages.
                const behind = page.next === null ? [] : (old?.projects ?? []).filter((one) => one.name > (page.next ?? ""));
                const next = behind.length > 0 && old !== null ? old.next : page.next;
                return { ...page, search, next, projects: [...page.projects, ...behind] };
            });
        } catch (caught) {
            setError(asApiError(caught));
        }
    };
    useEffect(() => {
        void read(null);
        const timer = setInterval(() => {
            if (!document.hidden) {
                void read(null);
            }
        }, EVERY_MS);
        return () => clearInterval(timer);
    }, [search]);
    const more = (): void => {
        if (!is_reading.current && list !== null && list.next !== null) {
            is_reading.current = true;
            void read(list.next).finally(() => (is_reading.current = false));
        }
    };
    return { list, error, more };
}

function Line({ project, id, is_active }: { project: Project; id: string; is_active: boolean }): JSX.Element {
    const part = project.quota_bytes > 0 ? (project.used_bytes - (project.evictable_bytes ?? 0)) / project.quota_bytes : 0;
    return (
        <div
            id={id}
            role="option"
            aria-selected={is_active}
            class={is_active ? "row line active" : "row line"}
            onClick={() => go({ name: "keys", project: project.name })}
        >
            <strong class="name">{toName(project.name)}</strong>
            <span class="keys">{plural(project.keys, "key")}</span>
            {typeof project.requests_per_second === "number" && (
                <span class="rate">{rate(project.requests_per_second)}/s</span>
            )}
            <span class={part >= 0.9 ? "used critical" : "used"}>
                {bytes(project.used_bytes)} of {bytes(project.quota_bytes)}
            </span>
            <span class="leader">shard {project.shard}</span>
        </div>
    );
}

function Lines({ list, more }: { list: List; more: () => void }): JSX.Element {
    const [active, setActive] = useState(0);
    const scroller = useRef<Scroller>(null) as { current: Scroller | null };
    const { projects, next } = list;
    const goTo = (at: number): void => {
        const limited = Math.max(0, Math.min(projects.length - 1, at));
        setActive(limited);
        scroller.current?.show(limited);
    };
    const onKeyDown = (event: KeyboardEvent): void => {
        const page = scroller.current?.pageRows() ?? 1;
        const steps: Record<string, number> = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page };
        const step = steps[event.key];
        if (step !== undefined) {
            event.preventDefault();
            goTo(active + step);
        } else if (event.key === "Home" || event.key === "End") {
            event.preventDefault();
            goTo(event.key === "Home" ? 0 : projects.length - 1);
        } else if (event.key === "Enter") {
            const chosen = projects[active];
            if (chosen !== undefined) {
                go({ name: "keys", project: chosen.name });
            }
        }
    };
    return (
        <VirtualRows
            count={projects.length + (next === null ? 0 : 1)}
            scroller={scroller}
            row={(at) => {
                const project = projects[at];
                if (project === undefined) {
                    queueMicrotask(more);
                    return <div class="row more">Reading…</div>;
                }
                return <Line project={project} id={`project-${at}`} is_active={at === active} />;
            }}
            attributes={{
                class: "rows",
                role: "listbox",
                tabIndex: 0,
                "aria-label": "Projects",
                "aria-activedescendant": `project-${active}`,
                onKeyDown,
            }}
        />
    );
}

export function ProjectsPage({ session }: { session: Session }): JSX.Element {
    useTitle("Projects");
    const [search, setSearch] = useState("");
    const [is_creating, setCreating] = useState(false);
    const { list, error, more } = useProjects(useSettled(search.trim()));
    return (
        <div class="project">
            <header class="page-head">
                <h1>Projects</h1>
                <span class="hint" role="status">
                    {list !== null && (list.search === "" ? number(list.found) : `${number(list.found)} found`)}
                </span>
                <Search label="Find a project" placeholder="Part of the name" text={search} onText={setSearch} />
                {session.may.create && (
                    <Button class="primary" onClick={() => setCreating(true)}>
                        <Icon name="plus" /> New project
                    </Button>
                )}
            </header>
            <Failure error={error} />
            {list?.unavailable_shards !== undefined && (
                <Notice tone="warning" title={`The list lacks the unavailable ${numbered("shard", list.unavailable_shards)}`} role="status">
                    <AffectedProjects shards={list.unavailable_shards} />
                </Notice>
            )}
            <section class="card list fills" aria-label="List of projects">
                {list === null ? (
                    error === null && <Waiting lines={8} />
                ) : list.projects.length === 0 && list.unavailable_shards !== undefined ? (
                    <Empty title="No projects were found in the available shards" />
                ) : list.projects.length === 0 ? (
                    <Empty title={list.search === "" ? "No projects yet" : "No project name matches"}>
                        {list.search === "" && <p>Create a project, and give its token to your application.</p>}
                    </Empty>
                ) : (
                    <Lines key={list.search} list={list} more={more} />
                )}
            </section>
            {is_creating && <NewProject onClose={() => setCreating(false)} />}
        </div>
    );
}
