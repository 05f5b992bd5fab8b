/** Deletes all keys of a folder or pattern. It counts them first, and then deletes them in batches until done or
 * cancelled. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { get, send } from "../api/client";
import type { KeyPage } from "../api/types";
import { plural } from "../format";
import { asApiError, useAction, useSettled } from "../ui/hooks";
import { Button, Dialog, Failure, Notice, TextField } from "../ui/parts";
import { useDatabase } from "./database";
import { beginOf, patternOf } from "./key-list";

const PAGE = "1000";
const COUNTED_MAX = 100_000;

interface Counted {
    keys: number;
    is_done: boolean;
}

/** Counts the matching keys, and reports the progress after each page. */
async function count(scope: Record<string, string>, typed: string, tell: (counted: Counted) => void, signal: AbortSignal): Promise<void> {
    let keys = 0;
    let after: string | null = null;
    do {
        const query = { ...scope, prefix: beginOf(typed), match: patternOf(typed), limit: PAGE };
        const page: KeyPage = await get<KeyPage>("keys", after === null ? query : { ...query, after }, { signal });
        keys += page.entries.length;
        after = page.next;
        tell({ keys, is_done: after === null });
    } while (after !== null && keys < COUNTED_MAX);
}

export function DeleteMany(props: { project: string; typed: string; onClose: () => void }): JSX.Element {
    const { project } = props;
    const scope = { project, ...useDatabase() };
    const [typed, setTyped] = useState(props.typed);
    const settled = useSettled(typed);
    const [counted, setCounted] = useState<Counted | null>(null);
    const [failure, setFailure] = useState<unknown>(null);
    const [deleted, setDeleted] = useState<number | null>(null);
    const is_stopped = useRef(false);
    const isStopped = (): boolean => is_stopped.current;
    const { busy, error, run } = useAction();
    useEffect(() => {
        const abort = new AbortController();
        setCounted(null);
        setFailure(null);
        if (settled !== "") {
            count(scope, settled, setCounted, abort.signal).catch((caught: unknown) => {
                if (!abort.signal.aborted) {
                    setFailure(caught);
                }
            });
        }
        return () => abort.abort();
    }, [project, settled]);
    const start = (): void =>
        run(async () => {
            let sum = 0;
            let after: string | null = null;
            is_stopped.current = false;
            do {
                const query = { ...scope, prefix: beginOf(settled), match: patternOf(settled) };
                const step: { deleted: number; next: string | null } = await send(
                    "DELETE",
                    "keys",
                    after === null ? query : { ...query, after },
                );
                sum += step.deleted;
                after = step.next;
                setDeleted(sum);
            } while (after !== null && !isStopped());
        });
    const is_known = counted !== null && settled === typed && counted.keys > 0;
    const number = counted === null ? "" : `${counted.is_done ? "" : "more than "}${plural(counted.keys, "key")}`;
    return (
        <Dialog title="Delete keys" onClose={props.onClose}>
            {deleted === null ? (
                <TextField
                    label="Keys"
                    hint={settled === "" ? "user:7:* matches all keys that begin with user:7:" : number || "Counting…"}
                    text={typed}
                    onText={setTyped}
                    input={{ class: "code", spellcheck: false }}
                />
            ) : (
                <Notice tone="plain" title={`${plural(deleted, "key")} deleted`} role="status">
                    {!busy && isStopped() && <p>Stopped. The remaining keys were not deleted.</p>}
                </Notice>
            )}
            {failure !== null && <Failure error={asApiError(failure)} />}
            <Failure error={error} />
            <div class="buttons">
                {busy ? (
                    <Button onClick={() => (is_stopped.current = true)}>
                        Stop
                    </Button>
                ) : deleted === null ? (
                    <Button class="danger" disabled={!is_known} onClick={start}>
                        {is_known ? `Delete ${number}` : "Delete"}
                    </Button>
                ) : null}
                {!busy && (
                    <Button onClick={props.onClose}>
                        {deleted === null ? "Cancel" : "Done"}
                    </Button>
                )}
            </div>
        </Dialog>
    );
}
