/** The value editor. Saving checks the key's version, so that it cannot overwrite a concurrent change unnoticed. */
import type { JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";

import { type Bytes, toName } from "../api/bytes";
import { send } from "../api/client";
import { clock } from "../format";
import { useAction } from "../ui/hooks";
import { Button, Failure, Field, Form, Notice, TextField } from "../ui/parts";
import { useKept } from "../ui/kept";
import { useDatabase } from "./database";
import { ExpiryField, readExpiry } from "./expiry";
import { parseJson, tidy } from "./json";
import { fromField, toField } from "./line-ends";

function Text(props: { text: string; was_json: boolean; onText: (text: string) => void }): JSX.Element {
    const json = useMemo(() => parseJson(props.text), [props.text]);
    const is_nested = json !== null && (json.kind === "object" || json.kind === "array");
    return (
        <>
            <Field label="Value" hint={props.was_json && json === null ? "The value is no longer valid JSON." : undefined}>
                {(attributes) => (
                    <textarea
                        {...attributes}
                        class="code"
                        data-focus
                        rows={10}
                        spellcheck={false}
                        value={props.text}
                        onInput={(event) => props.onText(event.currentTarget.value)}
                    />
                )}
            </Field>
            {is_nested && (
                <Button class="quiet start" onClick={() => props.onText(tidy(json))}>
                    Format JSON
                </Button>
            )}
        </>
    );
}

/** An unsaved edit of an existing key. */
export interface Draft {
    text: string;
    /** The value and version on which the edit is based. */
    from: string;
    version: number;
    /** Whether the draft is hidden while the user views the stored value. */
    is_aside: boolean;
}

export function newDraft(value: string, version: number): Draft {
    return { text: toField(value), from: value, version, is_aside: false };
}

export function isChanged(draft: Draft): boolean {
    return draft.text !== toField(draft.from);
}

export function Editor(props: {
    project: string;
    name: Bytes;
    draft: Draft;
    /** Stores the draft. It is called with null once the draft is saved or discarded. */
    keep: (draft: Draft | null) => void;
    /** Whether the key has been written since the editor opened. */
    has_changed: boolean;
    onDone: () => void;
}): JSX.Element {
    const { draft, keep } = props;
    const database = useDatabase();
    const { busy, error, run } = useAction();
    const was_json = useMemo(() => parseJson(draft.from) !== null, [draft.from]);
    const save = (version: number | null): void =>
        run(async () => {
            await send("PUT", "key", { project: props.project, ...database, key: props.name }, {
                value: fromField(draft.text, draft.from),
                ...(version === null ? {} : { if_version: version }),
            });
            keep(null);
            props.onDone();
        });
    const leave = (): void => {
        keep(isChanged(draft) ? { ...draft, is_aside: true } : null);
        props.onDone();
    };
    const is_conflict = error?.code === "CHANGED" || (props.has_changed && !busy);
    const conflict_at_ms = useMemo(() => Date.now(), [is_conflict]);
    return (
        <Form onSubmit={() => save(draft.version)}>
            <Text text={draft.text} was_json={was_json} onText={(text) => keep({ ...draft, text })} />
            {is_conflict ? (
                <Notice
                    tone="warning"
                    title="Another client changed this key"
                    role="alert"
                    actions={
                        <>
                            <Button onClick={leave}>
                                Show the current value
                            </Button>
                            <Button class="danger" disabled={busy} onClick={() => save(null)}>
                                Overwrite with my edit
                            </Button>
                        </>
                    }
                >
                    <p>
                        The conflict was detected at {clock(conflict_at_ms)}. Your edit is not saved, but it is kept while you review the new value.
                    </p>
                </Notice>
            ) : (
                <>
                    <Failure error={error} />
                    <div class="buttons">
                        <button type="submit" class="primary" disabled={busy || !isChanged(draft)}>
                            {busy ? "Saving…" : "Save"}
                        </button>
                        <Button onClick={leave}>
                            Cancel
                        </Button>
                    </div>
                </>
            )}
        </Form>
    );
}

/** The notice above the value of a key that has a hidden draft. */
export function PutAside(props: { draft: Draft; keep: (draft: Draft | null) => void }): JSX.Element {
    const { draft, keep } = props;
    return (
        <Notice
            tone="plain"
            title="This key has unsaved changes"
            role="status"
            actions={
                <>
                    <Button data-focus onClick={() => keep({ ...draft, is_aside: false })}>
                        Continue editing
                    </Button>
                    <Button class="quiet" onClick={() => keep(null)}>
                        Discard changes
                    </Button>
                </>
            }
        />
    );
}

interface NewDraft {
    key: string;
    text: string;
    expiry: string;
}

/** The form that creates a key. It fails if the key already exists. */
export function NewKey(props: { project: string; onDone: (key: string) => void; onCancel: () => void }): JSX.Element {
    const database = useDatabase();
    const [draft, keep] = useKept<NewDraft>(`${props.project} new`);
    const { key, text, expiry } = draft ?? { key: "", text: "", expiry: "" };
    const change = (changed: Partial<NewDraft>): void => keep({ key, text, expiry, ...changed });
    const [file, setFile] = useState<File | null>(null);
    const form = useRef<HTMLFormElement>(null);
    useEffect(() => form.current?.querySelector("input")?.focus(), []);
    const { busy, error, run } = useAction();
    const ttl_ms = readExpiry(expiry);
    const add = (): void =>
        run(async () => {
            const expires = typeof ttl_ms === "number" ? { ttl_ms } : {};
            if (file === null) {
                await send("PUT", "key", { project: props.project, ...database, key }, { value: text, if_version: 0, ...expires });
            } else {
                const ttl = typeof ttl_ms === "number" ? { ttl_ms: String(ttl_ms) } : {};
                await send("PUT", "value", { project: props.project, ...database, key, if_version: "0", ...ttl }, file);
            }
            keep(null);
            props.onDone(key);
        });
    return (
        <form
            ref={form}
            class="editor"
            onSubmit={(event) => {
                event.preventDefault();
                add();
            }}
        >
            <h2>New key</h2>
            <TextField
                label="Key"
                hint={
                    toName(key) === key ? "Colons group keys into folders: user:123:profile" : `Contains invisible characters: ${toName(key)}`
                }
                text={key}
                onText={(typed) => change({ key: typed })}
                input={{ class: "code", required: true, spellcheck: false }}
            />
            {file === null && <Text text={text} was_json={false} onText={(typed) => change({ text: typed })} />}
            <Field label="Or upload a file">
                {(attributes) => (
                    <input
                        {...attributes}
                        type="file"
                        onChange={(event) => setFile(event.currentTarget.files?.[0] ?? null)}
                    />
                )}
            </Field>
            <ExpiryField label="Expires after" text={expiry} onText={(typed) => change({ expiry: typed })} />
            {error !== null &&
                (error.code === "CHANGED" ? (
                    <Notice tone="critical" title="A key with this name already exists" role="alert" />
                ) : (
                    <Failure error={error} />
                ))}
            <div class="buttons">
                <button type="submit" class="primary" disabled={busy || key === "" || ttl_ms === undefined}>
                    {busy ? "Adding…" : "Add"}
                </button>
                <Button onClick={props.onCancel}>
                    Cancel
                </Button>
                {draft !== null && (
                    <Button class="quiet" onClick={() => keep(null)}>
                        Clear
                    </Button>
                )}
            </div>
        </form>
    );
}
