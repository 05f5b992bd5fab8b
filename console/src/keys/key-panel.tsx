/** Shows one key's value and the actions on it. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { type Bytes, either, toName, toQuery, toShown } from "../api/bytes";
import { get, send } from "../api/client";
import type { CollectionType, KeyValue } from "../api/types";
import { CollectionView } from "../collections/collection-view";
import { typeName } from "../collections/members";
import { QueueView } from "../collections/queue-view";
import { bytes, number } from "../format";
import { download } from "../ui/download";
import { go, link } from "../route";
import { useAction, useLoaded } from "../ui/hooks";
import { useKept } from "../ui/kept";
import { Button, Copy, Dialog, Empty, Failure, Waiting } from "../ui/parts";
import type { Change } from "./changes";
import { CopyKey } from "./copy-key";
import { useDatabase } from "./database";
import { type Draft, Editor, newDraft, PutAside } from "./editor";
import { Expiry } from "./expiry";
import { LargeValue } from "./large-value";
import { ValueView } from "./value-view";

const REMOVALS: Record<string, string> = { expired: "It has expired.", evicted: "It was evicted because the project reached its quota." };

interface Known {
    type: CollectionType | undefined;
    length: number | undefined;
    value: Bytes | null;
    size: number;
    version: number;
    expires_at_ms: number | null;
}

async function load(query: Record<string, Bytes>, signal: AbortSignal): Promise<Known> {
    const answer = await get<KeyValue>("key", query, { signal });
    const has_value = answer.value !== undefined || answer.value_base64 !== undefined;
    return {
        type: answer.type,
        length: answer.length,
        value: has_value ? either(answer.value, answer.value_base64) : null,
        size: answer.size,
        version: answer.version,
        expires_at_ms: answer.ttl_ms === null ? null : Date.now() + answer.ttl_ms,
    };
}

function Delete(props: { project: string; name: Bytes; version: number; onClose: () => void }): JSX.Element {
    const { busy, error, run } = useAction();
    const database = useDatabase();
    return (
        <Dialog title="Delete this key?" onClose={props.onClose}>
            <p class="code wraps">{toName(props.name)}</p>
            <Failure error={error} />
            <div class="buttons">
                <Button
                    class="danger"
                    disabled={busy}
                    onClick={() =>
                        run(async () => {
                            const query = { project: props.project, ...database, key: props.name, if_version: String(props.version) };
                            await send("DELETE", "key", query);
                            props.onClose();
                        })
                    }
                >
                    Delete
                </Button>
                <Button onClick={props.onClose}>
                    Keep it
                </Button>
            </div>
        </Dialog>
    );
}

export function KeyPanel(props: {
    project: string;
    name: Bytes;
    may_write: boolean;
    /** Whether the user also has access to other projects. */
    may_leave_project: boolean;
    /** The latest change event. */
    change: Change | null;
    /** The number of times that the keys have been reloaded. */
    round: number;
}): JSX.Element {
    const { project, name, round } = props;
    const id = toQuery(name);
    const database = useDatabase();
    const query = { project, ...database, key: name };
    const { data, error, reload } = useLoaded(`${project}/${id}`, (signal) => load(query, signal));
    const [draft, keep] = useKept<Draft>(`${project}/${id}${database.db === undefined ? "" : ` ${database.db}`}`);
    const is_editing = draft !== null && !draft.is_aside;
    /** The value that was loaded before the last save, and is therefore stale. */
    const [old, setOld] = useState<Known | null>(null);
    const [dialog, setDialog] = useState<"copy" | "rename" | "delete" | null>(null);
    const saving = useAction();
    const { change } = props;
    const is_mine = change !== null && (change.key === null || toQuery(change.key) === id);
    const is_newer = is_mine && data !== null && change.id > data.version;
    useEffect(() => {
        if ((is_mine || round > 0) && !is_editing) {
            reload();
        }
    }, [is_mine ? change.id : 0, round, is_editing]);

    const head = (
        <header class="key-head">
            <h2 class="code wraps">{toName(name)}</h2>
            {typeof name === "string" && <Copy text={name} label="Copy" />}
        </header>
    );
    if (error !== null && !(is_editing && data !== null)) {
        return (
            <>
                {head}
                {error.code === "NOKEY" ? (
                    <>
                        <Empty title="This key no longer exists">
                            <p>{(is_mine ? REMOVALS[change.kind] : undefined) ?? "It was deleted or has expired."}</p>
                            <a data-focus href={link({ name: "keys", project, ...database })}>
                                Back to the list
                            </a>
                        </Empty>
                        {draft !== null && (
                            <Editor
                                project={project}
                                name={name}
                                draft={{ ...draft, version: 0 }}
                                keep={keep}
                                has_changed={false}
                                onDone={reload}
                            />
                        )}
                    </>
                ) : (
                    <Failure error={error} retry={reload} />
                )}
            </>
        );
    }
    if (data === null) {
        return (
            <>
                {head}
                <Waiting />
            </>
        );
    }
    const { value, version, type } = data;
    return (
        <>
            {head}
            <dl class="key-facts">
                <div>
                    <dt>Type</dt>
                    <dd>{typeName(type)}</dd>
                </div>
                {data.length !== undefined && (
                    <div>
                        <dt>Length</dt>
                        <dd>{number(data.length)}</dd>
                    </div>
                )}
                <div>
                    <dt>Size</dt>
                    <dd>{bytes(data.size)}</dd>
                </div>
                <div>
                    <dt>Version</dt>
                    <dd>{number(version)}</dd>
                </div>
                <div>
                    <dt>Expires</dt>
                    <dd>
                        <Expiry
                            key={id}
                            expires_at_ms={data.expires_at_ms}
                            may_write={props.may_write}
                            change={async (ttl_ms) => {
                                await send("PATCH", "key", query, { ttl_ms, if_version: version });
                                reload();
                            }}
                        />
                    </dd>
                </div>
            </dl>
            {draft?.is_aside === true && <PutAside draft={draft} keep={keep} />}
            {is_editing ? (
                <Editor
                    project={project}
                    name={name}
                    draft={draft}
                    keep={keep}
                    has_changed={is_newer || version !== draft.version}
                    onDone={() => {
                        setOld(data);
                        reload();
                    }}
                />
            ) : (
                <>
                    <div class="buttons">
                        {props.may_write && typeof value === "string" && draft === null && (
                            <Button data-focus disabled={data === old} onClick={() => keep(newDraft(value, version))}>
                                Edit
                            </Button>
                        )}
                        {type === undefined && (
                            <Button
                                disabled={saving.busy}
                                onClick={() => saving.run(() => download("value", query, toShown(name)))}
                            >
                                Download
                            </Button>
                        )}
                        {typeof value === "string" && <Copy text={value} label="Copy value" />}
                        {props.may_write && (
                            <>
                                <Button onClick={() => setDialog("copy")}>
                                    Duplicate
                                </Button>
                                <Button onClick={() => setDialog("rename")}>
                                    Rename
                                </Button>
                                <Button class="danger" onClick={() => setDialog("delete")}>
                                    Delete
                                </Button>
                            </>
                        )}
                    </div>
                    <Failure error={saving.error} />
                    {type === "queue" ? (
                        <QueueView key={id} query={query} may_write={props.may_write} />
                    ) : type !== undefined ? (
                        <CollectionView
                            key={`${type} ${id}`}
                            query={query}
                            type={type}
                            version={version}
                            may_write={props.may_write}
                            onChanged={reload}
                        />
                    ) : value === null ? (
                        <LargeValue project={project} name={name} version={version} size={data.size} />
                    ) : (
                        <ValueView value={value} />
                    )}
                </>
            )}
            {(dialog === "copy" || dialog === "rename") && (
                <CopyKey
                    source={{ project, name, version, expires_at_ms: data.expires_at_ms, is_collection: type !== undefined }}
                    is_move={dialog === "rename"}
                    may_leave_project={props.may_leave_project}
                    onClose={() => setDialog(null)}
                    onDone={(to, key) => {
                        setDialog(null);
                        go({ name: "keys", project: to, ...database, show: { key } });
                    }}
                />
            )}
            {dialog === "delete" && (
                <Delete
                    project={project}
                    name={name}
                    version={version}
                    onClose={() => {
                        setDialog(null);
                        reload();
                    }}
                />
            )}
        </>
    );
}
