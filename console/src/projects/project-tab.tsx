/** The frame of a project's tab. It loads the project, and reports one that does not exist. */
import type { ComponentChildren, JSX } from "preact";

import type { Project, Session } from "../api/types";
import { useGet, useTitle } from "../ui/hooks";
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
    const { data, error } = useGet<Project>("project", { name }, 5000);
    return (
        <div class="settings">
            <ProjectHead name={name} project={data} session={session} page={page} />
            <Failure error={error} />
            {error?.code !== "NOPROJECT" && props.children(data)}
        </div>
    );
}
