/** A hook that subscribes a page to a project's change feed. */
import { useEffect, useRef, useState } from "preact/hooks";

import { type Bytes, toQuery } from "../api/bytes";
import { type Change, follow } from "./changes";
import { useDatabase } from "./database";
import type { Tree } from "./tree";

const KEPT = 200;
/** Changes are rendered in batches, because a busy project has thousands per second. */
const GATHER_MS = 250;

export interface Live {
    is_connected: boolean;
    /** The most recent changes, newest first. */
    changes: Change[];
    /** The latest change of the selected key. */
    of_chosen: Change | null;
}

/** A hidden page does not watch, because that occupies a connection. `reread` is called whenever a watch starts
 * without resuming an earlier one. */
export function useChanges(options: {
    project: string;
    is_on: boolean;
    tree: Tree;
    chosen: Bytes | null;
    reread: () => void;
}): Live {
    const [live, setLive] = useState<Live>({ is_connected: false, changes: [], of_chosen: null });
    const latest = useRef(options);
    latest.current = options;
    const [is_hidden, setHidden] = useState(document.hidden);
    useEffect(() => {
        const listen = (): void => setHidden(document.hidden);
        document.addEventListener("visibilitychange", listen);
        listen(); // The visibility may have changed since the render.
        return () => document.removeEventListener("visibilitychange", listen);
    }, []);
    const { project, is_on } = options;
    const database = useDatabase();

    useEffect(() => {
        if (!is_on || is_hidden) {
            setLive((before) => ({ ...before, is_connected: false }));
            return undefined;
        }
        let waiting: Change[] = [];
        const tell = (): void => {
            if (waiting.length === 0) {
                return;
            }
            const news = waiting.reverse();
            waiting = [];
            const { tree, chosen } = latest.current;
            const chosen_id = chosen === null ? null : toQuery(chosen);
            if (news.some((change) => change.key === null)) {
                latest.current.reread();
            } else {
                for (const change of [...news].reverse()) {
                    tree.apply(change.key ?? "", ["del", "expired", "evicted"].includes(change.kind));
                }
            }
            setLive((before) => ({
                is_connected: before.is_connected,
                changes: [...news.slice(0, KEPT), ...before.changes].slice(0, KEPT),
                of_chosen:
                    news.find((change) => change.key === null || toQuery(change.key) === chosen_id) ?? before.of_chosen,
            }));
        };
        const timer = setInterval(tell, GATHER_MS);
        const abort = new AbortController();
        const setConnected = (is_connected: boolean): void =>
            setLive((before) => (before.is_connected === is_connected ? before : { ...before, is_connected }));
        void follow(
            { project, ...database },
            {
                onConnected: () => setConnected(true),
                onChange: (change) => waiting.push(change),
                onGap: () => latest.current.reread(),
                onSilent: () => setConnected(false),
            },
            abort.signal,
        );
        return () => {
            abort.abort();
            clearInterval(timer);
        };
    }, [project, is_on, is_hidden]);
    return live;
}
