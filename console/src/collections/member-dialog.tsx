/** Shows, changes, adds or removes one member of a collection. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, toName } from "../api/bytes";
import { send } from "../api/client";
import { capitalized } from "../format";
import { fromField, toField } from "../keys/line-ends";
import { ValueView } from "../keys/value-view";
import { useAction } from "../ui/hooks";
import { Button, Dialog, Failure, Field, Form, Notice, TextField } from "../ui/parts";
import { bodyField, LABELS, type Member, type MemberType } from "./members";

interface Target {
    /** Identifies the key. */
    query: Record<string, Bytes>;
    type: MemberType;
    onClose: () => void;
}

function ValueField(props: { type: MemberType; text: string; onText: (text: string) => void }): JSX.Element {
    if (props.type === "zset") {
        return <TextField label="Score" text={props.text} onText={props.onText} input={{ class: "code", required: true }} />;
    }
    return (
        <Field label="Value">
            {(attributes) => (
                <textarea
                    {...attributes}
                    class="code"
                    rows={6}
                    spellcheck={false}
                    value={props.text}
                    onInput={(event) => props.onText(event.currentTarget.value)}
                />
            )}
        </Field>
    );
}

export function AddMember({ query, type, onClose }: Target): JSX.Element {
    const [member, setMember] = useState("");
    const [value, setValue] = useState("");
    const { busy, error, run } = useAction();
    const add = async (): Promise<void> => {
        const fields = { ...(type === "list" ? {} : { member }), ...(type === "set" ? {} : { value }) };
        await send("PATCH", "elements", query, { type, action: "add", ...fields });
        onClose();
    };
    return (
        <Dialog title={`New ${LABELS[type].noun}`} onClose={onClose}>
            <Form onSubmit={() => run(add)}>
                {type !== "list" && (
                    <TextField label={LABELS[type].member} text={member} onText={setMember} input={{ class: "code", spellcheck: false }} />
                )}
                {type !== "set" && <ValueField type={type} text={value} onText={setValue} />}
                <Failure error={error} />
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy}>
                        Add
                    </button>
                    <Button onClick={onClose}>
                        Cancel
                    </Button>
                </div>
            </Form>
        </Dialog>
    );
}

/** An index may now refer to another element, so only named members can be overwritten. */
function Conflict({ type, overwrite }: { type: MemberType; overwrite: () => void }): JSX.Element {
    const button = (
        <Button class="danger" onClick={overwrite}>
            Overwrite with my edit
        </Button>
    );
    return (
        <Notice tone="warning" title="Another client changed this key" role="alert" actions={type === "list" ? undefined : button}>
            <p>Nothing was changed. Close this dialog to see the current contents.</p>
        </Notice>
    );
}

/** `version` is that of the page from which the row was opened. */
export function MemberDialog(props: Target & { row: Member; version: number; may_write: boolean }): JSX.Element {
    const { query, type, row, onClose } = props;
    const original = typeof row.value === "string" ? row.value : "";
    const is_editable = props.may_write && typeof row.value === "string" && type !== "set" && type !== "stream";
    const [text, setText] = useState(toField(original));
    const { busy, error, run } = useAction();
    const change = (fields: object, is_checked: boolean): void =>
        run(async () => {
            const condition = is_checked ? { if_version: props.version } : {};
            await send("PATCH", "elements", query, { type, ...bodyField("member", row.member), ...fields, ...condition });
            onClose();
        });
    const save = (is_checked: boolean): void => change({ value: fromField(text, original) }, is_checked);
    return (
        <Dialog title={capitalized(row.is_removable ? LABELS[type].noun : type)} onClose={onClose}>
            <Form
                onSubmit={() => {
                    if (is_editable) {
                        save(true);
                    }
                }}
            >
                {type !== "set" && <p class="code wraps">{toName(row.member)}</p>}
                {is_editable ? (
                    <ValueField type={type} text={text} onText={setText} />
                ) : (
                    <ValueView value={type === "set" ? row.member : row.value} />
                )}
                <div class="buttons">
                    {is_editable && (
                        <button type="submit" class="primary" disabled={busy || text === toField(original)}>
                            Save
                        </button>
                    )}
                    {props.may_write && row.is_removable && (
                        <Button class="danger" disabled={busy} onClick={() => change({ action: "remove" }, type === "list")}>
                            Remove
                        </Button>
                    )}
                </div>
                {error?.code === "CHANGED" ? (
                    <Conflict type={type} overwrite={() => save(false)} />
                ) : (
                    <Failure error={error} />
                )}
            </Form>
        </Dialog>
    );
}
