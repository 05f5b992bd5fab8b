/** Shows the eviction policies, and changes them for one database at a time. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { get, send } from "../api/client";
import type { Limits } from "../api/types";
import { DATABASES } from "../route";
import { useAction } from "../ui/hooks";
import { Button, Dialog, Failure, Field, Form, Notice } from "../ui/parts";

export const EVICTION_SETTING = "maxmemory_policy";
const NONE = "noeviction";

/** Returns the policy of each database that evicts. */
function policiesOf(limits: Limits): Map<string, string> {
    const items = String(limits[EVICTION_SETTING] ?? "").split(",").map((item) => item.split("="));
    return new Map(items.flatMap(([db = "", policy = NONE]) => (policy === NONE ? [] : [[db, policy] as const])));
}

/** The API replaces all policies, so those of the other databases are read again just before. */
async function savePolicy(name: string, db: string, policy: string): Promise<void> {
    const policies = policiesOf(await get<Limits>("project/limits", { name })).set(db, policy);
    const items = [...policies].filter(([, each]) => each !== NONE).map((item) => item.join("="));
    await send("PATCH", "project/limits", { name }, { [EVICTION_SETTING]: items.length > 0 ? items.join() : null });
}

export function EvictionSummary({ limits }: { limits: Limits }): JSX.Element {
    const lines = [...policiesOf(limits)].map(([db, policy]) => <p key={db}>{`Database ${db}: ${policy}`}</p>);
    return <>{lines.length > 0 ? lines : NONE}</>;
}

export function EvictionDialog(props: { name: string; limits: Limits; policies: string[]; onClose: () => void }): JSX.Element {
    const current = policiesOf(props.limits);
    // No database is preselected, because job queues are usually in database 0.
    const [choice, setChoice] = useState({ db: "", policy: NONE, is_confirmed: false });
    const { db, policy, is_confirmed } = choice;
    const { busy, error, run } = useAction();
    const is_changed = db !== "" && policy !== (current.get(db) ?? NONE);
    const choose = (database: string, chosen = current.get(database) ?? NONE): void =>
        setChoice({ db: database, policy: chosen, is_confirmed: false });
    const save = (): void =>
        run(async () => {
            await savePolicy(props.name, db, policy);
            props.onClose();
        });
    return (
        <Dialog title="Change an eviction policy" onClose={props.onClose}>
            <Form onSubmit={save}>
                <Field label="Database" hint="The other databases keep their policies.">
                    {(attributes) => (
                        <select {...attributes} value={db} onChange={(event) => choose(event.currentTarget.value)}>
                            <option value="">Choose a database</option>
                            {DATABASES.map((each) => (
                                <option key={each} value={each}>
                                    Database {each} ({current.get(each) ?? NONE})
                                </option>
                            ))}
                        </select>
                    )}
                </Field>
                <Field label="Policy" hint="Most caches use allkeys-lru. With noeviction, the database never loses keys to the quota.">
                    {(attributes) => (
                        <select {...attributes} disabled={db === ""} value={policy} onChange={(event) => choose(db, event.currentTarget.value)}>
                            {props.policies.map((each) => (
                                <option key={each}>{each}</option>
                            ))}
                        </select>
                    )}
                </Field>
                {is_changed && policy !== NONE && (
                    <>
                        <Notice tone="warning" title={`${policy.startsWith("volatile") ? "Expiring keys" : "Keys"} of database ${db} will be deleted at the quota`}>
                            <p>
                                Job libraries such as BullMQ, Sidekiq and Celery can lose data this way, and use database 0 by default.
                                Only the queues and locks of the kv API are protected.
                            </p>
                        </Notice>
                        <label class="check">
                            <input type="checkbox" checked={is_confirmed} onChange={() => setChoice({ ...choice, is_confirmed: !is_confirmed })} />
                            Database {db} is a cache that may lose keys
                        </label>
                    </>
                )}
                <Failure error={error} />
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy || !is_changed || (policy !== NONE && !is_confirmed)}>
                        Save
                    </button>
                    <Button onClick={props.onClose}>
                        Cancel
                    </Button>
                </div>
            </Form>
        </Dialog>
    );
}
