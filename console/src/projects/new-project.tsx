import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { send } from "../api/client";
import { parseBytes } from "../format";
import { readExpiry } from "../keys/expiry";
import { go } from "../route";
import { useAction } from "../ui/hooks";
import { Button, Dialog, Failure, Form, TextField } from "../ui/parts";
import { type Access, NewToken, TokenFields } from "./token-form";

const NAME_BYTES = 128;

function wrongName(name: string): string | null {
    if (/\p{Cc}/u.test(name)) {
        return "A name cannot contain control characters";
    }
    return new TextEncoder().encode(name).length > NAME_BYTES ? `A name can have at most ${NAME_BYTES} bytes` : null;
}

export function QuotaField(props: {
    label?: string;
    text: string;
    hint: string;
    onText: (text: string) => void;
}): JSX.Element {
    const is_wrong = props.text.trim() !== "" && parseBytes(props.text) === null;
    return (
        <TextField {...props} label={props.label ?? "Quota"} error={is_wrong ? "Enter a size such as 512 MiB or 10 GiB" : null} />
    );
}

export function NewProject({ onClose }: { onClose: () => void }): JSX.Element {
    const [name, setName] = useState("");
    const [quota, setQuota] = useState("");
    const [wants_token, setWantsToken] = useState(true);
    const [access, setAccess] = useState<Access>("readwrite");
    const [expiry, setExpiry] = useState("");
    const [token, setToken] = useState<string | null>(null);
    const { busy, error, run } = useAction();
    const quota_bytes = parseBytes(quota);
    const ends_ms = readExpiry(expiry);
    const is_right =
        name !== "" && wrongName(name) === null && (quota.trim() === "" || quota_bytes !== null) && ends_ms !== undefined;
    const open = (): void => go({ name: "keys", project: name });
    const create = (): void =>
        run(async () => {
            const made = await send<{ token?: string }>("POST", "projects", {}, {
                name,
                ...(quota_bytes === null ? {} : { quota_bytes }),
                ...(wants_token ? { token: { access, expires_ms: ends_ms } } : {}),
            });
            if (made.token === undefined) {
                open();
            } else {
                setToken(made.token);
            }
        });
    if (token !== null) {
        return (
            <Dialog title={`${name} was created`} onClose={open}>
                <NewToken project={name} token={token} />
                <div class="buttons">
                    <Button class="primary" onClick={open}>
                        I have copied it
                    </Button>
                </div>
            </Dialog>
        );
    }
    return (
        <Dialog title="New project" onClose={onClose}>
            <Form onSubmit={create}>
                <TextField
                    label="Name"
                    error={wrongName(name)}
                    text={name}
                    onText={setName}
                    input={{ required: true, spellcheck: false }}
                />
                <QuotaField text={quota} hint="such as 512 MiB; leave empty for the default quota" onText={setQuota} />
                <label class="check">
                    <input
                        type="checkbox"
                        checked={wants_token}
                        onChange={(event) => setWantsToken(event.currentTarget.checked)}
                    />
                    <span>Also create a token</span>
                </label>
                {wants_token && (
                    <TokenFields access={access} expiry={expiry} onAccess={setAccess} onExpiry={setExpiry} />
                )}
                <Failure error={error} />
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy || !is_right}>
                        {busy ? "Creating…" : "Create"}
                    </button>
                </div>
            </Form>
        </Dialog>
    );
}
