/** A job queue: its counts, and its jobs by state. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, either, toName, toQuery } from "../api/bytes";
import { send } from "../api/client";
import type { Job, Queue } from "../api/types";
import { dateAndTime, duration, number, plural } from "../format";
import { useAction, useGet } from "../ui/hooks";
import { Button, Dialog, Failure, Radio, Waiting } from "../ui/parts";
import { preview } from "./members";
import { PAGE_ROWS, Pager, usePages } from "./pages";

/** Jobs become due without a change event, so the view polls. */
export const QUEUE_POLL_MS = 2000;
export const STATES = [
    ["due", "Due"],
    ["delayed", "Delayed"],
    ["active", "Active"],
    ["dead", "Dead letters"],
] as const;
type State = (typeof STATES)[number][0];
const TIMES: Record<State, string> = { due: "due since", delayed: "due at", active: "leased until", dead: "failed at" };
const RETRY_BATCH = 1000;

interface JobActions {
    retry: (id: Bytes) => void;
    remove: (id: Bytes) => void;
}

function DeleteJob({ query, id, onClose }: { query: Record<string, Bytes>; id: Bytes; onClose: () => void }): JSX.Element {
    const { busy, error, run } = useAction();
    const remove = async (): Promise<void> => {
        await send("DELETE", "queue/job", { ...query, id });
        onClose();
    };
    return (
        <Dialog title="Delete this dead letter?" onClose={onClose}>
            <p class="wraps">
                The job <strong class="code">{toName(id)}</strong> and its payload will be deleted permanently.
            </p>
            <Failure error={error} />
            <div class="buttons">
                <Button class="danger" disabled={busy} onClick={() => run(remove)}>
                    Delete
                </Button>
                <Button onClick={onClose}>
                    Cancel
                </Button>
            </div>
        </Dialog>
    );
}

function JobItem({ job, state, actions }: { job: Job; state: State; actions: JobActions | null }): JSX.Element {
    const id = either(job.id, job.id_base64);
    const error = either(job.error, job.error_base64);
    return (
        <li>
            <div>
                <p>
                    <strong class="code">{toName(id)}</strong>{" "}
                    <span class="hint">
                        {job.attempt} of {plural(job.attempts, "attempt")}, {TIMES[state]} {dateAndTime(job.time_ms)}
                    </span>
                </p>
                <p class="code">{preview(either(job.payload, job.payload_base64))}</p>
                {error.length > 0 && <p class="hint wrong">{toName(error)}</p>}
            </div>
            {actions !== null && (
                <div class="start">
                    <Button class="quiet" aria-label={`Retry ${toName(id)}`} onClick={() => actions.retry(id)}>
                        Retry
                    </Button>
                    <Button class="quiet" aria-label={`Delete ${toName(id)}`} onClick={() => actions.remove(id)}>
                        Delete
                    </Button>
                </div>
            )}
        </li>
    );
}

function Jobs(props: { query: Record<string, Bytes>; state: State; count: number; may_change: boolean; onChanged: () => void }): JSX.Element {
    const { query, state } = props;
    const pages = usePages();
    const { data, error, reload } = useGet<{ jobs: Job[]; next: string | null }>(
        "queue/jobs",
        { ...query, state, limit: PAGE_ROWS, after: pages.cursor },
        QUEUE_POLL_MS,
    );
    const retrying = useAction();
    const retry = (id?: Bytes): void =>
        retrying.run(async () => {
            await send("POST", "queue/retry", id === undefined ? query : { ...query, id });
            reload();
            props.onChanged();
        });
    const [deleting, setDeleting] = useState<Bytes | null>(null);
    const closeDialog = (): void => {
        setDeleting(null);
        reload();
        props.onChanged();
    };
    const actions = props.may_change ? { retry, remove: setDeleting } : null;
    const failure = retrying.error ?? error;
    return (
        <>
            <div class="buttons">
                {props.may_change && props.count > 0 && (
                    <Button disabled={retrying.busy} onClick={() => retry()}>
                        {props.count > RETRY_BATCH ? `Retry the oldest ${number(RETRY_BATCH)}` : "Retry all"}
                    </Button>
                )}
                {data !== null && <Pager pages={pages} n_rows={data.jobs.length} next={data.next} />}
            </div>
            <Failure error={failure} />
            {props.count === 0 && <p class="hint">There are no {state === "dead" ? "dead letters" : `${state} jobs`}.</p>}
            <ol class="ranked">
                {data?.jobs.map((job) => (
                    <JobItem key={toQuery(either(job.id, job.id_base64))} job={job} state={state} actions={actions} />
                ))}
            </ol>
            {deleting !== null && <DeleteJob query={query} id={deleting} onClose={closeDialog} />}
        </>
    );
}

export function QueueView({ query, may_write }: { query: Record<string, Bytes>; may_write: boolean }): JSX.Element {
    const { data, error, reload } = useGet<Queue>("queue", query, QUEUE_POLL_MS);
    const [state, setState] = useState<State>("dead");
    if (data === null) {
        return error === null ? <Waiting /> : <Failure error={error} />;
    }
    return (
        <>
            <p>{data.oldest_due_age_ms === null ? "No job is due." : `The oldest due job has waited for ${duration(data.oldest_due_age_ms)}.`}</p>
            <fieldset class="choice">
                <legend class="hidden">Jobs to show</legend>
                {STATES.map(([value, label]) => (
                    <Radio key={value} name="state" checked={state === value} onChange={() => setState(value)}>
                        {label}: {number(data[value])}
                    </Radio>
                ))}
            </fieldset>
            <Jobs key={state} query={query} state={state} count={data[state]} may_change={may_write && state === "dead"} onChanged={reload} />
        </>
    );
}
