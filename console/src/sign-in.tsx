import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { signIn } from "./api/client";
import type { Session } from "./api/types";
import { clock } from "./format";
import { parse } from "./route";
import { useAction, useTitle } from "./ui/hooks";
import { unsealKept } from "./ui/kept";
import { Failure, Notice, Radio, TextField } from "./ui/parts";

type Kind = "admin" | "service" | "named" | "project";

const KINDS: [Kind, string][] = [
    ["admin", "Admin"],
    ["service", "Service"],
    ["named", "Named"],
    ["project", "Project"],
];

export function SignIn(props: {
    over_at_ms: number | null;
    /** Whether an earlier session left encrypted drafts. */
    has_sealed: boolean;
    onSignedIn: (session: Session) => void;
}): JSX.Element {
    useTitle("Sign in");
    const page = parse(location.hash);
    const project = "project" in page ? page.project : "";
    const [kind, setKind] = useState<Kind>(project === "" ? "admin" : "project");
    const [typed_name, setName] = useState<string | null>(null);
    const name = typed_name ?? (kind === "project" ? project : "");
    const [secret, setSecret] = useState("");
    const { busy, error, run } = useAction();
    const has_name = kind === "project" || kind === "named";
    const submit = (): void =>
        run(async () => {
            const user = has_name ? name : kind;
            const session = await signIn(user, secret.trim());
            await unsealKept(user, secret.trim());
            props.onSignedIn(session);
        });
    return (
        <form
            class="card sign-in"
            onSubmit={(event) => {
                event.preventDefault();
                submit();
            }}
        >
            <h1>Sign in</h1>
            {props.over_at_ms !== null && error === null && (
                <Notice tone="plain" title="Your session has ended" role="status">
                    <p>
                        It ended at {clock(props.over_at_ms)}. Sessions end ten minutes after the page is closed, after twelve hours, or when a secret changes. Applications are unaffected.
                        {props.has_sealed && " Your unsaved changes are kept: sign in as the same user to continue."}
                    </p>
                </Notice>
            )}
            <fieldset class="choice">
                <legend>As</legend>
                {KINDS.map(([value, label]) => (
                    <Radio key={value} name="kind" checked={kind === value} onChange={() => setKind(value)}>
                        {label}
                    </Radio>
                ))}
            </fieldset>
            {has_name && (
                <TextField
                    label={kind === "project" ? "Project" : "Credential name"}
                    text={name}
                    onText={setName}
                    input={{ required: true, autocomplete: "username", spellcheck: false }}
                />
            )}
            <TextField
                label={kind === "project" ? "Token" : "Secret"}
                hint={has_name ? `It begins with ${kind === "project" ? "ikv_" : "ikc_"}` : `The secret stored in ${kind}_token_file`}
                text={secret}
                onText={setSecret}
                input={{ required: true, type: "password", autocomplete: "current-password" }}
            />
            {error !== null &&
                (error.code === "WRONGPASS" ? (
                    <Notice tone="critical" title="Invalid credentials" role="alert">
                        <p>Check the selected role and the {kind === "project" ? "token" : "secret"}.</p>
                    </Notice>
                ) : (
                    <Failure error={error} />
                ))}
            <button type="submit" class="primary" disabled={busy}>
                {busy ? "Signing in…" : "Sign in"}
            </button>
        </form>
    );
}
