/** Manages a project's quota and tokens, and deletes the project. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { send } from "../api/client";
import type { Project, Session, Token } from "../api/types";
import { bytes, dateAndTime, parseBytes, plural } from "../format";
import { readExpiry } from "../keys/expiry";
import { go, link } from "../route";
import { useAction, useGet, useTitle } from "../ui/hooks";
import { Button, Dialog, Empty, Failure, Form, Notice, Section, TextField, Waiting } from "../ui/parts";
import { QuotaField } from "./new-project";
import { ProjectHead } from "./project-head";
import { type Access, NewToken, TokenFields } from "./token-form";

function Quota({ project, onDone }: { project: Project; onDone: () => void }): JSX.Element {
    const [text, setText] = useState(bytes(project.quota_bytes));
    const { busy, error, run } = useAction();
    const quota_bytes = parseBytes(text);
    const is_changed = quota_bytes !== null && text !== bytes(project.quota_bytes);
    return (
        <Form
            onSubmit={() =>
                run(async () => {
                    await send("PATCH", "project", { name: project.name }, { quota_bytes });
                    onDone();
                })
            }
        >
            <QuotaField label="Maximum size of keys and values" text={text} hint={`in use: ${bytes(project.used_bytes)}`} onText={setText} />
            {is_changed && quota_bytes < project.used_bytes && (
                <Notice tone="warning" title="This quota is below the current usage">
                    {(project.evictable_bytes ?? 0) > 0 ? (
                        <p>Keys of the databases that have an eviction policy will be deleted until the project fits.</p>
                    ) : (
                        <p>Existing keys are kept, but the project cannot grow until its usage is below the quota.</p>
                    )}
                </Notice>
            )}
            <Failure error={error} />
            <button type="submit" class="start" disabled={busy || !is_changed}>
                Change the quota
            </button>
        </Form>
    );
}

function TokenRow(props: { project: string; token: Token; onDone: () => void }): JSX.Element {
    const { token } = props;
    const [is_sure, setSure] = useState(false);
    const { busy, error, run } = useAction();
    const revoke = (): void =>
        run(async () => {
            await send("DELETE", "tokens", { project: props.project, id: token.id });
            props.onDone();
        });
    return (
        <li>
            <span class="code">{token.id}</span>
            <span>{token.access.toLowerCase() === "readonly" ? "read only" : "read and write"}</span>
            <span class="hint">
                {token.expires_at_ms === null ? "never expires" : `expires ${dateAndTime(token.expires_at_ms)}`}
            </span>
            {is_sure ? (
                <Button class="danger" disabled={busy} onClick={revoke}>
                    Revoke it now
                </Button>
            ) : (
                <Button class="quiet" aria-label={`Revoke ${token.id}`} onClick={() => setSure(true)}>
                    Revoke
                </Button>
            )}
            <Failure error={error} />
        </li>
    );
}

function Tokens({ project }: { project: string }): JSX.Element {
    const { data, error, reload } = useGet<{ tokens: Token[] }>("tokens", { project });
    const [made, setMade] = useState<string | null>(null);
    const [is_adding, setAdding] = useState(false);
    const [access, setAccess] = useState<Access>("readwrite");
    const [expiry, setExpiry] = useState("");
    const adding = useAction();
    const expires_ms = readExpiry(expiry);
    const add = (): void =>
        adding.run(async () => {
            const { token } = await send<{ token: string }>("POST", "tokens", { project }, { access, expires_ms });
            setMade(token);
            setAdding(false);
            reload();
        });
    return (
        <>
            {made !== null && <NewToken project={project} token={made} />}
            <Failure error={error} retry={reload} />
            {data === null && error === null && <Waiting />}
            {data !== null && data.tokens.length === 0 && <p class="hint">This project has no tokens yet.</p>}
            {data !== null && data.tokens.length > 0 && (
                <ul class="tokens">
                    {data.tokens.map((token) => (
                        <TokenRow key={token.id} project={project} token={token} onDone={reload} />
                    ))}
                </ul>
            )}
            {is_adding ? (
                <Form onSubmit={add}>
                    <TokenFields access={access} expiry={expiry} onAccess={setAccess} onExpiry={setExpiry} />
                    <Failure error={adding.error} />
                    <div class="buttons">
                        <button type="submit" class="primary" disabled={adding.busy || expires_ms === undefined}>
                            Create the token
                        </button>
                        <Button onClick={() => setAdding(false)}>
                            Cancel
                        </Button>
                    </div>
                </Form>
            ) : (
                <Button class="start" data-focus onClick={() => setAdding(true)}>
                    New token
                </Button>
            )}
        </>
    );
}

function Delete({ project, onClose }: { project: Project; onClose: () => void }): JSX.Element {
    const [typed, setTyped] = useState("");
    const { busy, error, run } = useAction();
    return (
        <Dialog title={`Delete ${project.name}?`} onClose={onClose}>
            <Form
                onSubmit={() =>
                    run(async () => {
                        await send("DELETE", "project", { name: project.name });
                        go({ name: "projects" });
                    })
                }
            >
                <p>
                    Its {plural(project.keys, "key")} and all tokens will be deleted immediately. Only a backup can restore them.
                </p>
                <TextField
                    label="Type the project's name to confirm"
                    text={typed}
                    onText={setTyped}
                    input={{ spellcheck: false }}
                />
                <Failure error={error} />
                <div class="buttons">
                    <button type="submit" class="danger" disabled={busy || typed !== project.name}>
                        Delete the project
                    </button>
                    <Button onClick={onClose}>
                        Keep it
                    </Button>
                </div>
            </Form>
        </Dialog>
    );
}

export function SettingsPage({ name, session }: { name: string; session: Session }): JSX.Element {
    useTitle(`${name}, settings`);
    const { data, error, reload } = useGet<Project>("project", { name }, 5000);
    const [is_deleting, setDeleting] = useState(false);
    const { may } = session;
    if (error?.code === "NOPROJECT" && !is_deleting) {
        return (
            <Empty title={`There is no project ${name}`}>
                <a href={link({ name: "projects" })}>See all projects</a>
            </Empty>
        );
    }
    return (
        <div class="settings">
            <ProjectHead name={name} project={data} session={session} page="settings" />
            <Failure error={error} />
            {may.tokens && (
                <Section id="tokens" title="Tokens" class="card">
                    <Tokens project={name} />
                </Section>
            )}
            {may.quota && data !== null && (
                <Section id="quota" title="Quota" class="card">
                    <Quota key={data.quota_bytes} project={data} onDone={reload} />
                </Section>
            )}
            {may.delete && data !== null && (
                <Section id="end" title="Delete the project" class="card">
                    <p class="hint">Deletes all of its keys and tokens on all nodes.</p>
                    <Button class="danger start" onClick={() => setDeleting(true)}>
                        Delete the project…
                    </Button>
                </Section>
            )}
            {is_deleting && data !== null && <Delete project={data} onClose={() => setDeleting(false)} />}
        </div>
    );
}
