/** Shows JSON as a highlighted tree whose top levels are expanded. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { toShown } from "../api/bytes";
import { plural } from "../format";
import { Button } from "../ui/parts";
import type { Json } from "./json";

const OPEN_DEPTH = 3;
const SHOWN = 100;

function Name({ name }: { name: string | null }): JSX.Element | null {
    return name === null ? null : (
        <>
            <span class="json-name">{toShown(name)}</span>
            {": "}
        </>
    );
}

function Nested(props: { name: string | null; json: Json; depth: number }): JSX.Element {
    const { json, depth } = props;
    const [shown, setShown] = useState(SHOWN);
    const [is_open, setOpen] = useState(depth < OPEN_DEPTH);
    const children: [string | null, Json][] =
        json.kind === "object" ? json.members : json.kind === "array" ? json.items.map((item) => [null, item]) : [];
    const [begin, end] = json.kind === "object" ? "{}" : "[]";
    if (children.length === 0) {
        return (
            <div>
                <Name name={props.name} />
                {begin}
                {end}
            </div>
        );
    }
    const words = json.kind === "object" ? plural(children.length, "member") : plural(children.length, "item");
    return (
        <details open={is_open} onToggle={(event) => setOpen(event.currentTarget.open)}>
            <summary>
                <Name name={props.name} />
                {begin} <span class="json-count">{words}</span>
                {!is_open && ` ${end ?? ""}`}
            </summary>
            {is_open && (
                <div class="json-inner">
                    {children.slice(0, shown).map(([name, child], at) => (
                        <JsonView key={at} name={name} json={child} depth={depth + 1} />
                    ))}
                    {children.length > shown && (
                        <Button class="quiet" onClick={() => setShown(shown + 10 * SHOWN)}>
                            {plural(children.length - shown, "more", "more")}
                        </Button>
                    )}
                </div>
            )}
            <div>{end}</div>
        </details>
    );
}

export function JsonView(props: { json: Json; name?: string | null; depth?: number }): JSX.Element {
    const { json, name = null, depth = 0 } = props;
    if (json.kind === "object" || json.kind === "array") {
        return <Nested name={name} json={json} depth={depth} />;
    }
    return (
        <div>
            <Name name={name} />
            <span class={`json-${json.kind}`}>{toShown(json.text)}</span>
        </div>
    );
}
