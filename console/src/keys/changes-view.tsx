import type { JSX } from "preact";

import { toName } from "../api/bytes";
import { ago } from "../format";
import { link } from "../route";
import { useNow } from "../ui/hooks";
import { Empty } from "../ui/parts";
import { useDatabase } from "./database";
import type { Live } from "./use-changes";

const WORDS: Record<string, string> = {
    set: "set",
    change: "changed",
    del: "deleted",
    expired: "expired",
    evicted: "evicted",
    expire: "expiry set",
    persist: "expiry removed",
    clear: "all keys deleted",
};

export function ChangesView({ project, live, is_on }: { project: string; live: Live; is_on: boolean }): JSX.Element {
    const now = useNow();
    const database = useDatabase();
    return (
        <>
            <header class="key-head">
                <h2>Changes</h2>
                <span class={`state ${live.is_connected ? "good" : "plain"}`} role="status">
                    {live.is_connected ? "live" : is_on ? "connecting" : "paused"}
                </span>
            </header>
            {live.changes.length === 0 ? (
                <Empty title="No changes since you opened this page">
                    <p>Select a key to see its value. Changes appear here as they happen.</p>
                </Empty>
            ) : (
                <ol class="changes">
                    {live.changes.map((change, at) => (
                        <li key={`${change.id} ${live.changes.length - at}`}>
                            <span class={`kind ${change.kind}`}>{WORDS[change.kind] ?? change.kind}</span>
                            {change.key !== null && (
                                <a class="code" href={link({ name: "keys", project, ...database, show: { key: change.key } })}>
                                    {toName(change.key)}
                                </a>
                            )}
                            <span class="hint">{ago(now - change.at_ms)}</span>
                        </li>
                    ))}
                </ol>
            )}
        </>
    );
}
