/** A project's quota and limits, which the platform can change. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { get, send } from "../api/client";
import type { Limits, Project, Setting } from "../api/types";
import { bytes, number } from "../format";
import { useAction, useLoaded } from "../ui/hooks";
import { Button, Dialog, Failure, Form, NEARLY_FULL, Radio, Section, TextField, Waiting } from "../ui/parts";
import { EVICTION_SETTING, EvictionDialog, EvictionSummary } from "./eviction";
import { QuotaMeter } from "./project-head";

const STATES = {
    active: { label: "Active", tone: "good", effect: "Clients can read, and write within the quota." },
    readonly: { label: "Read-only", tone: "warning", effect: "Writes are refused." },
    suspended: { label: "Suspended", tone: "critical", effect: "Reads and writes are refused. Keys and tokens are kept." },
};

/** Writes are refused whole, so a full project usually stays a little below its quota. */
const FULL = 0.99;

/** The quota can refuse the writes that the state allows. */
function conditionOf(state: Limits["state"], project: Project): typeof STATES.active {
    const { used_bytes, quota_bytes, evictable_bytes = 0 } = project;
    const kept = used_bytes - evictable_bytes;
    if (state !== "active") {
        return STATES[state];
    }
    if (kept < NEARLY_FULL * quota_bytes) {
        const eviction = evictable_bytes > 0 ? " At the quota, cached keys are evicted to make room." : "";
        return { ...STATES.active, effect: `Clients can read, and store up to ${bytes(quota_bytes - kept)} more.${eviction}` };
    }
    const amount = kept < quota_bytes ? `more than ${bytes(quota_bytes - kept)}` : "data";
    const effect = `Writes that add ${amount} are refused. Clients can still read and delete. The Load tab shows what uses the space.`;
    return { label: kept < FULL * quota_bytes ? "Nearly full" : "Full", tone: "critical", effect };
}

function valueText(setting: Setting, value: number | string | null | undefined): string {
    if (typeof value !== "number") {
        return value ?? "";
    }
    return value === 0 && setting.type === "limit" ? "unlimited" : number(value);
}

/** Returns null for the default, and undefined for an invalid number. The server checks the rest. */
function parseValue(setting: Setting, text: string): number | string | null | undefined {
    if (text.trim() === "") {
        return null;
    }
    if (setting.choices !== undefined) {
        return text.replace(/\s/g, "");
    }
    return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : undefined;
}

function SettingField(props: { setting: Setting; limits: Limits; text: string; onText: (text: string) => void }): JSX.Element {
    const { setting, text, onText } = props;
    const fallback = valueText(setting, props.limits[`default_${setting.name}`]);
    const choices = setting.choices?.split(" ") ?? [];
    if (setting.type === "choice") {
        return (
            <fieldset class="choice">
                <legend>{setting.label}</legend>
                {["", ...choices].map((each) => (
                    <Radio key={each} name={setting.name} checked={each === text} onChange={() => onText(each)}>
                        {each === "" ? `Default (${fallback})` : each}
                    </Radio>
                ))}
            </fieldset>
        );
    }
    const expected = {
        number: "a number",
        limit: "0 for no limit",
        choice_by_database: `a value (${choices.join(", ")}) or a comma-separated list of DATABASE=VALUE`,
    }[setting.type];
    return (
        <TextField
            label={setting.label}
            hint={`Enter ${expected}, or leave empty for the default (${fallback}).`}
            error={parseValue(setting, text) === undefined ? "Enter a whole number" : null}
            text={text}
            onText={onText}
        />
    );
}

function LimitsDialog(props: { name: string; limits: Limits; settings: Setting[]; onClose: () => void }): JSX.Element {
    const { limits } = props;
    const settings = props.settings.filter((each) => each.name !== EVICTION_SETTING);
    // Only edited fields are sent, so that saving cannot undo a concurrent suspension.
    const [state, setState] = useState<Limits["state"]>();
    const [texts, setTexts] = useState<Record<string, string>>({});
    const { busy, error, run } = useAction();
    const changes = settings.filter(({ name }) => name in texts).map((each) => [each.name, parseValue(each, texts[each.name] ?? "")] as const);
    const can_save = (state !== undefined || changes.length > 0) && changes.every(([, value]) => value !== undefined);
    const save = (): void =>
        run(async () => {
            await send("PATCH", "project/limits", { name: props.name }, { state, ...Object.fromEntries(changes) });
            props.onClose();
        });
    return (
        <Dialog title="Change the limits" onClose={props.onClose}>
            <Form onSubmit={save}>
                <fieldset class="choice">
                    <legend>State</legend>
                    {(["active", "readonly", "suspended"] as const).map((each) => (
                        <Radio key={each} name="state" checked={each === (state ?? limits.state)} onChange={() => setState(each)}>
                            {STATES[each].label}
                        </Radio>
                    ))}
                </fieldset>
                <p class="hint">{STATES[state ?? limits.state].effect}</p>
                {settings.map((setting) => (
                    <SettingField
                        key={setting.name}
                        setting={setting}
                        limits={limits}
                        text={texts[setting.name] ?? String(limits[setting.name] ?? "")}
                        onText={(text) => setTexts({ ...texts, [setting.name]: text })}
                    />
                ))}
                <Failure error={error} />
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy || !can_save}>
                        Save
                    </button>
                    <Button onClick={props.onClose}>
                        Cancel
                    </Button>
                </div>
            </Form>
        </Dialog>
    );
}

function LimitList({ limits, settings, project }: { limits: Limits; settings: Setting[]; project: Project | null }): JSX.Element {
    const { label, tone, effect } = project === null ? STATES[limits.state] : conditionOf(limits.state, project);
    return (
        <dl class="key-facts">
            <div>
                <dt>State</dt>
                <dd>
                    <span class={`state ${tone}`}>{label}</span>
                    <p class="hint">{effect}</p>
                </dd>
            </div>
            {settings.map((setting) => (
                <div key={setting.name}>
                    <dt>{setting.label}</dt>
                    <dd>
                        {setting.name === EVICTION_SETTING ? (
                            <EvictionSummary limits={limits} />
                        ) : (
                            valueText(setting, limits[setting.name] ?? limits[`default_${setting.name}`])
                        )}
                        {limits[setting.name] === null && " (default)"}
                    </dd>
                </div>
            ))}
        </dl>
    );
}

/** The state is not among the settings, because it has its own controls. */
async function load(name: string, signal: AbortSignal): Promise<{ limits: Limits; settings: Setting[] }> {
    const [limits, { settings }] = await Promise.all([
        get<Limits>("project/limits", { name }, { signal }),
        get<{ settings: Setting[] }>("project/settings", {}, { signal }),
    ]);
    return { limits, settings: settings.filter((each) => each.name !== "state") };
}

export function LimitsCard(props: { name: string; project: Project | null; may_change: boolean }): JSX.Element {
    const { name, project } = props;
    const { data, error, reload } = useLoaded(name, (signal) => load(name, signal), 5000);
    const [editing, setEditing] = useState<"limits" | "eviction" | null>(null);
    const policies = data?.settings.find((each) => each.name === EVICTION_SETTING)?.choices?.split(" ");
    const close = (): void => {
        setEditing(null);
        reload();
    };
    return (
        <Section id="limits" title="Quota and limits" class="card">
            {project !== null && <QuotaMeter label="Stored" project={project} />}
            <Failure error={error} />
            {data === null ? error === null && <Waiting /> : <LimitList {...data} project={project} />}
            {data !== null && props.may_change && (
                <div class="buttons">
                    <Button onClick={() => setEditing("limits")}>
                        Change the limits…
                    </Button>
                    {policies !== undefined && (
                        <Button onClick={() => setEditing("eviction")}>
                            Change an eviction policy…
                        </Button>
                    )}
                </div>
            )}
            {data !== null && editing === "limits" && <LimitsDialog name={name} {...data} onClose={close} />}
            {data !== null && policies !== undefined && editing === "eviction" && (
                <EvictionDialog name={name} limits={data.limits} policies={policies} onClose={close} />
            )}
        </Section>
    );
}
