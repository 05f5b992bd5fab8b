/** The source of a script. It can be large, so it is loaded only on request. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { useGet } from "../ui/hooks";
import { Failure, Waiting } from "../ui/parts";

interface Props {
    project: string;
    sha: string;
}

function Source({ project, sha }: Props): JSX.Element {
    const { data, error } = useGet<{ source?: string; source_base64?: string }>("script", { project, sha });
    if (error?.code === "NOSCRIPT") {
        return <p class="hint">The source is not in the project's script cache. It was flushed, or sent only with EVAL_RO.</p>;
    }
    if (data === null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    return <pre tabIndex={0}>{data.source ?? atob(data.source_base64 ?? "")}</pre>;
}

export function ScriptSource(props: Props): JSX.Element {
    const [is_open, setOpen] = useState(false);
    return (
        <details onToggle={(event) => setOpen(event.currentTarget.open)}>
            <summary class="hint">Source of the script</summary>
            {is_open && <Source {...props} />}
        </details>
    );
}
