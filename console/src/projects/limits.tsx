/** A project's quota and limits, which the platform can change. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { get, send } from "../api/client";
import type { Limits, Project } from "../api/types";
import { bytes, number } from "../format";
import { useAction, useLoaded } from "../ui/hooks";
import { Dialog, Failure, Meter, TextField, Waiting } from "../ui/parts";

const STATES = {
    active: { label: "Active", tone: "good", effect: "Clients can read and write." },
    readonly: { label: "Read-only", tone: "warning", effect: "Writes are refused." },
    suspended: { label: "Suspended", tone: "critical", effect: "Reads and writes are refused. Keys and tokens are kept." },
};

const NUMBERS = [
    ["requests_per_second", "Requests per second, per node"],
    ["max_connections", "Connections per node"],
] as const;

function limitText(limit: number): string {
    return limit === 0 ? "unlimited" : number(limit);
}

/** Returns null for the default, and undefined for invalid text. */
function parseLimit(text: string): number | null | undefined {
    if (text.trim() === "") {
        return null;
    }
    return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : undefined;
}

function LimitsDialog(props: { name: string; limits: Limits; onClose: () => void }): JSX.Element {
    const { limits } = props;
    // Only edited fields are sent, so that saving cannot undo a concurrent suspension.
    const [state, setState] = useState<Limits["state"]>();
    const [texts, setTexts] = useState<Record<string, string>>({});
    const { busy, error, run } = useAction();
    const numbers = Object.entries(texts).map(([field, text]) => [field, parseLimit(text)] as const);
    const can_save = (state !== undefined || numbers.length > 0) && numbers.every(([, value]) => value !== undefined);
    const save = (event: Event): void => {
        event.preventDefault();
        void run(async () => {
            await send("PATCH", "project/limits", { name: props.name }, { state, ...Object.fromEntries(numbers) });
            props.onClose();
        });
    };
    return (
        <Dialog title="Change the limits" onClose={props.onClose}>
            <form class="editor" onSubmit={save}>
                <fieldset class="choice">
                    <legend>State</legend>
                    {(["active", "readonly", "suspended"] as const).map((each) => (
                        <label key={each}>
                            <input type="radio" name="state" checked={each === (state ?? limits.state)} onChange={() => setState(each)} />
                            <span>{STATES[each].label}</span>
                        </label>
                    ))}
                </fieldset>
                <p class="hint">{STATES[state ?? limits.state].effect}</p>
                {NUMBERS.map(([field, label]) => (
                    <TextField
                        key={field}
                        label={label}
                        hint={`Enter 0 for no limit, or leave empty for the default (${limitText(limits[`default_${field}`])}).`}
                        error={parseLimit(texts[field] ?? "") === undefined ? "Enter a whole number" : null}
                        text={texts[field] ?? String(limits[field] ?? "")}
                        onText={(text) => setTexts({ ...texts, [field]: text })}
                    />
                ))}
                {error !== null && <Failure error={error} />}
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy || !can_save}>
                        Save
                    </button>
                    <button type="button" onClick={props.onClose}>
                        Cancel
                    </button>
                </div>
            </form>
        </Dialog>
    );
}

function LimitList({ limits }: { limits: Limits }): JSX.Element {
    const { label, tone, effect } = STATES[limits.state];
    return (
        <dl class="key-facts">
            <div>
                <dt>State</dt>
                <dd>
                    <span class={`state ${tone}`}>{label}</span>
                    <p class="hint">{effect}</p>
                </dd>
            </div>
            {NUMBERS.map(([field, title]) => (
                <div key={field}>
                    <dt>{title}</dt>
                    <dd>
                        {limitText(limits[field] ?? limits[`default_${field}`])}
                        {limits[field] === null && " (default)"}
                    </dd>
                </div>
            ))}
        </dl>
    );
}

export function LimitsCard(props: { name: string; project: Project | null; may_change: boolean }): JSX.Element {
    const { name, project } = props;
    const { data, error, reload } = useLoaded(name, (signal) => get<Limits>("project/limits", { name }, { signal }), 5000);
    const [is_editing, setEditing] = useState(false);
    const close = (): void => {
        setEditing(false);
        reload();
    };
    return (
        <section class="card" aria-labelledby="limits">
            <h2 id="limits">Quota and limits</h2>
            {project !== null && (
                <Meter
                    label="Stored"
                    used={project.used_bytes}
                    limit={project.quota_bytes}
                    text={`${bytes(project.used_bytes)} of ${bytes(project.quota_bytes)}`}
                />
            )}
            {error !== null && <Failure error={error} />}
            {data === null ? error === null && <Waiting /> : <LimitList limits={data} />}
            {data !== null && props.may_change && (
                <button type="button" class="start" onClick={() => setEditing(true)}>
                    Change the limits…
                </button>
            )}
            {data !== null && is_editing && <LimitsDialog name={name} limits={data} onClose={close} />}
        </section>
    );
}
