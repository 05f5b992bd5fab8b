/** Scans a project's keys in rounds of a few seconds, so that an open page causes only a limited load. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import type { ApiError } from "../api/client";
import { plural } from "../format";
import { asApiError } from "../ui/hooks";
import { Button, Failure } from "../ui/parts";

/** Each request takes a node up to half a second. */
const REQUESTS_PER_ROUND = 10;

interface Progress {
    /** The cursor is "" at first, and null at the end. */
    next: string | null;
}

interface Scan<T> {
    found: T;
    is_busy: boolean;
    error: ApiError | null;
    resume: () => void;
}

/** `step` reads the page at the cursor `after`, and merges it with the earlier pages. */
export function useScan<T extends Progress>(empty: T, step: (found: T, after: string, signal: AbortSignal) => Promise<T>): Scan<T> {
    const [found, setFound] = useState(empty);
    const [round, setRound] = useState(0);
    const [is_busy, setBusy] = useState(true);
    const [error, setError] = useState<ApiError | null>(null);
    useEffect(() => {
        const abort = new AbortController();
        const run = async (): Promise<void> => {
            let merged = found;
            for (let at = 0; at < REQUESTS_PER_ROUND && merged.next !== null; at++) {
                merged = await step(merged, merged.next, abort.signal);
                setFound(merged);
            }
        };
        setBusy(true);
        setError(null);
        run()
            .catch((caught: unknown) => (abort.signal.aborted ? undefined : setError(asApiError(caught))))
            .finally(() => (abort.signal.aborted ? undefined : setBusy(false)));
        return () => abort.abort();
    }, [round]);
    return { found, is_busy, error, resume: () => setRound(round + 1) };
}

export function ScanStatus({ scan, n_keys }: { scan: Scan<Progress>; n_keys: number }): JSX.Element {
    const is_done = scan.found.next === null;
    return (
        <>
            <div class="spread">
                <p class="hint" role="status">
                    Scanned {is_done && n_keys > 1 && "all "}
                    {plural(n_keys, "key")}
                    {!is_done && " so far"}
                </p>
                {!scan.is_busy && !is_done && (
                    <Button onClick={scan.resume}>
                        Scan more keys
                    </Button>
                )}
            </div>
            <Failure error={scan.error} />
        </>
    );
}
