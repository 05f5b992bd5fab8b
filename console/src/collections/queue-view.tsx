/** A job queue: its counts, and its jobs by state. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, either, toName, toQuery } from "../api/bytes";
import { get, send } from "../api/client";
import type { Job, Queue } from "../api/types";
import { dateAndTime, duration, number, plural } from "../format";
import { useAction, useLoaded } from "../ui/hooks";
import { Failure, Waiting } from "../ui/parts";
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

function JobItem({ job, state, retry }: { job: Job; state: State; retry: ((id: Bytes) => void) | null }): JSX.Element {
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
            {retry !== null && (
                <button type="button" class="quiet start" aria-label={`Retry ${toName(id)}`} onClick={() => retry(id)}>
                    Retry
                </button>
            )}
        </li>
    );
}

function Jobs(props: { query: Record<string, Bytes>; state: State; count: number; may_retry: boolean; onChanged: () => void }): JSX.Element {
    const { query, state } = props;
    const pages = usePages();
    const load = (signal: AbortSignal): Promise<{ jobs: Job[]; next: string | null }> =>
        get("queue/jobs", { ...query, state, limit: PAGE_ROWS, after: pages.cursor }, { signal });
    const { data, error, reload } = useLoaded(pages.cursor, load, QUEUE_POLL_MS);
    const retrying = useAction();
    const retry = (id?: Bytes): void =>
        void retrying.run(async () => {
            await send("POST", "queue/retry", id === undefined ? query : { ...query, id });
            reload();
            props.onChanged();
        });
    const failure = retrying.error ?? error;
    return (
        <>
            <div class="buttons">
                {props.may_retry && props.count > 0 && (
                    <button type="button" disabled={retrying.busy} onClick={() => retry()}>
                        {props.count > RETRY_BATCH ? `Retry the oldest ${number(RETRY_BATCH)}` : "Retry all"}
                    </button>
                )}
                {data !== null && <Pager pages={pages} n_rows={data.jobs.length} next={data.next} />}
            </div>
            {failure !== null && <Failure error={failure} />}
            {props.count === 0 && <p class="hint">There are no {state === "dead" ? "dead letters" : `${state} jobs`}.</p>}
            <ol class="ranked">
                {data?.jobs.map((job) => (
                    <JobItem key={toQuery(either(job.id, job.id_base64))} job={job} state={state} retry={props.may_retry ? retry : null} />
                ))}
            </ol>
        </>
    );
}

export function QueueView({ query, may_write }: { query: Record<string, Bytes>; may_write: boolean }): JSX.Element {
    const { data, error, reload } = useLoaded("", (signal) => get<Queue>("queue", query, { signal }), QUEUE_POLL_MS);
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
                    <label key={value}>
                        <input type="radio" name="state" checked={state === value} onChange={() => setState(value)} />
                        <span>
                            {label}: {number(data[value])}
                        </span>
                    </label>
                ))}
            </fieldset>
            <Jobs key={state} query={query} state={state} count={data[state]} may_retry={may_write && state === "dead"} onChanged={reload} />
        </>
    );
}
