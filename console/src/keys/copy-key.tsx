/** Renames a key, or copies it within its project or to another one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, toName, toQuery } from "../api/bytes";
import { ApiError, request, send } from "../api/client";
import type { Database } from "../route";
import { useAction } from "../ui/hooks";
import { Button, Dialog, Failure, Form, Notice, TextField } from "../ui/parts";
import { useDatabase } from "./database";

interface Source {
    project: string;
    name: Bytes;
    version: number;
    expires_at_ms: number | null;
    /** The server copies a collection, which it can do only within its project. */
    is_collection: boolean;
}

/** Never overwrites an existing key. A move deletes the source last, and only if it has not changed since the copy. */
async function copy(from: Source, database: Database, project: string, key: string, is_move: boolean): Promise<void> {
    if (from.is_collection) {
        await send("POST", "key/copy", { project, ...database, key: from.name, to: key, rename: String(is_move) });
        return;
    }
    const value = await (await request("value", { query: { project: from.project, ...database, key: from.name } })).blob();
    const ttl_ms = from.expires_at_ms === null ? {} : { ttl_ms: String(Math.max(1, from.expires_at_ms - Date.now())) };
    await send("PUT", "value", { project, ...database, key, if_version: "0", ...ttl_ms }, value);
    if (is_move) {
        const query = { project: from.project, ...database, key: from.name, if_version: String(from.version) };
        try {
            await send("DELETE", "key", query);
        } catch (error) {
            if (error instanceof ApiError && error.code === "CHANGED") {
                throw new ApiError(409, "LEFT", "Another client changed the old key after it was copied. Compare both keys, then delete the one you do not need.");
            }
            throw error;
        }
    }
}

export function CopyKey(props: {
    source: Source;
    is_move: boolean;
    may_leave_project: boolean;
    onClose: () => void;
    onDone: (project: string, key: string) => void;
}): JSX.Element {
    const { source, is_move } = props;
    const database = useDatabase();
    const [project, setProject] = useState(source.project);
    const [key, setKey] = useState(typeof source.name === "string" ? source.name : "");
    const { busy, error, run } = useAction();
    const is_same = project === source.project && key === source.name;
    const verb = is_move ? "Rename" : "Duplicate";
    return (
        <Dialog title={`${verb} this key`} onClose={props.onClose}>
            <Form
                onSubmit={() =>
                    run(async () => {
                        await copy(source, database, project, key, is_move);
                        props.onDone(project, key);
                    })
                }
            >
                <p class="code wraps">{toName(source.name)}</p>
                <TextField label="New name" text={key} onText={setKey} input={{ class: "code", spellcheck: false }} />
                {!is_move && !source.is_collection && props.may_leave_project && (
                    <TextField label="Project" text={project} onText={setProject} input={{ spellcheck: false }} />
                )}
                {error?.code === "CHANGED" ? (
                    <Notice tone="critical" title="A key with this name already exists" role="alert" />
                ) : error?.code === "LEFT" ? (
                    <Notice tone="warning" title="The rename is incomplete: the old key still exists" role="alert">
                        <p>{error.message}</p>
                    </Notice>
                ) : (
                    <Failure error={error} />
                )}
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy || is_same || toQuery(key) === ""}>
                        {verb}
                    </button>
                    <Button onClick={props.onClose}>
                        Cancel
                    </Button>
                </div>
            </Form>
        </Dialog>
    );
}
