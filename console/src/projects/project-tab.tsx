/** The frame of a project's tab. It loads the project, and reports one that does not exist. */
import type { ComponentChildren, JSX } from "preact";

import { get } from "../api/client";
import type { Project, Session } from "../api/types";
import { useLoaded, useTitle } from "../ui/hooks";
import { Failure } from "../ui/parts";
import { ProjectHead, type Tab } from "./project-head";

export function ProjectTab(props: {
    name: string;
    session: Session;
    page: Tab;
    children: (project: Project | null) => ComponentChildren;
}): JSX.Element {
    const { name, session, page } = props;
    useTitle(`${name}, ${page}`);
    const { data, error } = useLoaded(name, (signal) => get<Project>("project", { name }, { signal }), 5000);
    return (
        <div class="settings">
            <ProjectHead name={name} project={data} session={session} page={page} />
            <Failure error={error} />
            {error?.code !== "NOPROJECT" && props.children(data)}
        </div>
    );
}
