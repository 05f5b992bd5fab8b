import { useCallback, useEffect, useRef, useState } from "preact/hooks";

import type { Bytes } from "../api/bytes";
import { ApiError, get } from "../api/client";

/** The state of a request: its latest result, if any, and any error since then. */
export interface Loaded<T> {
    data: T | null;
    error: ApiError | null;
    /** The time at which `data` was received. */
    at_ms: number;
    reload: () => void;
}

/** The delay before a retry after a transient failure. */
export const AGAIN_MS = 3000;

function mayPass(error: ApiError): boolean {
    return error.status === 0 || error.status === 429 || error.status >= 500;
}

export function asApiError(error: unknown): ApiError {
    return error instanceof ApiError ? error : new ApiError(0, "ERR", String(error));
}

/** Calls `load` at once, when `key` changes, every `every_ms` while the page is visible, and after a transient
 * failure. It keeps the previous result during a reload, to avoid flicker. */
export function useLoaded<T>(
    key: string,
    load: (signal: AbortSignal) => Promise<T>,
    every_ms?: number,
): Loaded<T> {
    const [state, setState] = useState<{ key: string; data: T | null; error: ApiError | null; at_ms: number }>({
        key,
        data: null,
        error: null,
        at_ms: 0,
    });
    const [round, setRound] = useState(0);
    const latest = useRef(load);
    latest.current = load;
    useEffect(() => {
        const abort = new AbortController();
        let timer: ReturnType<typeof setTimeout> | undefined;
        const next = (after_ms: number | undefined): void => {
            if (after_ms !== undefined && !abort.signal.aborted) {
                timer = setTimeout(() => void turn(), after_ms);
            }
        };
        const turn = async (): Promise<void> => {
            if (document.hidden && every_ms !== undefined) {
                next(every_ms);
                return;
            }
            let after_ms = every_ms;
            try {
                const data = await latest.current(abort.signal);
                if (!abort.signal.aborted) {
                    setState({ key, data, error: null, at_ms: Date.now() });
                }
            } catch (caught) {
                const error = asApiError(caught);
                after_ms ??= mayPass(error) ? AGAIN_MS : undefined;
                if (!abort.signal.aborted) {
                    setState((old) => ({
                        key,
                        data: old.key === key ? old.data : null,
                        error,
                        at_ms: old.at_ms,
                    }));
                }
            }
            next(after_ms);
        };
        void turn();
        return () => {
            abort.abort();
            clearTimeout(timer);
        };
    }, [key, round, every_ms]);
    const reload = useCallback(() => setRound((count) => count + 1), []);
    const is_current = state.key === key;
    return {
        data: is_current ? state.data : null,
        error: is_current ? state.error : null,
        at_ms: state.at_ms,
        reload,
    };
}

/** Loads the response to a GET request, and loads it again when the query changes. */
export function useGet<T>(path: string, query: Record<string, Bytes>, every_ms?: number): Loaded<T> {
    return useLoaded(JSON.stringify(query), (signal) => get<T>(path, query, { signal }), every_ms);
}

/** Returns the current time, and renders again every `every_ms`. */
export function useNow(every_ms = 1000): number {
    const [now, setNow] = useState(Date.now());
    useEffect(() => {
        const timer = setInterval(() => setNow(Date.now()), every_ms);
        return () => clearInterval(timer);
    }, [every_ms]);
    return now;
}

/** Debounces `value` by `after_ms`. */
export function useSettled<T>(value: T, after_ms = 250): T {
    const [settled, setSettled] = useState(value);
    useEffect(() => {
        const timer = setTimeout(() => setSettled(value), after_ms);
        return () => clearTimeout(timer);
    }, [value, after_ms]);
    return settled;
}

/** Runs a button's action, prevents concurrent runs, and records its error. */
export function useAction(): {
    busy: boolean;
    error: ApiError | null;
    run: (action: () => Promise<void>) => void;
    clear: () => void;
} {
    const [busy, setBusy] = useState(false);
    const [error, setError] = useState<ApiError | null>(null);
    const perform = async (action: () => Promise<void>): Promise<void> => {
        if (busy) {
            return;
        }
        setBusy(true);
        setError(null);
        try {
            await action();
        } catch (caught) {
            setError(asApiError(caught));
        } finally {
            setBusy(false);
        }
    };
    return { busy, error, run: (action) => void perform(action), clear: () => setError(null) };
}

export function useTitle(title: string): void {
    useEffect(() => {
        document.title = `${title} · invoke-kv`;
    }, [title]);
}
