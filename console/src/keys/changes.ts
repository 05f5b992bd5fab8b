/** Follows a project's change feed, and resumes it on another node after a failure. */
import { type Bytes, either } from "../api/bytes";
import { ApiError, avoidFirst, stream } from "../api/client";

export interface Change {
    id: number;
    kind: string;
    /** Null if the change affects all keys. */
    key: Bytes | null;
    at_ms: number;
}

export interface Follower {
    onConnected: () => void;
    onChange: (change: Change) => void;
    /** Changes up to now will not be reported, so the keys must be read. A read before this call could miss some. */
    onGap: () => void;
    onSilent: () => void;
}

interface Message {
    id: number;
    event: string;
    data: string;
}

const SILENCE_MS = 10_000;
const AGAIN_MS = 1000;

function parse(block: string): Message {
    const message = { id: 0, event: "", data: "" };
    for (const line of block.split("\n")) {
        const [, field, value] = /^(id|event|data): ?(.*)$/.exec(line) ?? [];
        if (field === "id") {
            message.id = Number(value);
        } else if (field === "event" || field === "data") {
            message[field] += value ?? "";
        }
    }
    return message;
}

async function* messages(body: ReadableStream<Uint8Array>, onSign: () => void): AsyncGenerator<Message> {
    const reader = body.pipeThrough(new TextDecoderStream() as ReadableWritablePair<string, Uint8Array>).getReader();
    let text = "";
    for (;;) {
        const { done, value } = await reader.read();
        if (done) {
            return;
        }
        onSign();
        const blocks = (text + value).split("\n\n");
        text = blocks.pop() ?? "";
        yield* blocks.map(parse);
    }
}

class Place {
    /** All changes up to this position have been delivered. If it is null, the feed starts at the present. */
    complete: number | null = null;
    /** The number of changes delivered after `complete`. A new connection repeats them in the same order. */
    seen = 0;
    skipped = 0;
}

async function followOnce(scope: Record<string, string>, place: Place, follower: Follower, signal: AbortSignal): Promise<void> {
    const silence = new AbortController();
    let timer = setTimeout(() => silence.abort(), SILENCE_MS);
    const hear = (): void => {
        clearTimeout(timer);
        timer = setTimeout(() => silence.abort(), SILENCE_MS);
    };
    try {
        const query = { ...scope, prefix: "", ...(place.complete === null ? {} : { from: String(place.complete) }) };
        const response = await stream("changes", { query, signal: AbortSignal.any([signal, silence.signal]) });
        place.skipped = 0;
        for await (const { id, event, data } of messages(response.body ?? new ReadableStream(), hear)) {
            if (event === "progress") {
                follower.onConnected();
                if (place.complete === null) {
                    follower.onGap();
                }
                place.complete = id;
                place.seen = 0;
                place.skipped = 0;
            } else if (event === "gone") {
                throw new ApiError(410, "GONE", data);
            } else if (event === "end") {
                throw new ApiError(401, "NOAUTH", data);
            } else if (place.skipped < place.seen) {
                place.skipped++;
            } else {
                place.seen++;
                place.skipped++;
                const { key, key_base64, evicted } = JSON.parse(data || "{}") as { key?: string; key_base64?: string; evicted?: boolean };
                const name = event === "clear" ? null : either(key, key_base64);
                follower.onChange({ id, kind: evicted === true ? "evicted" : event, key: name, at_ms: Date.now() });
            }
        }
    } finally {
        clearTimeout(timer);
        if (silence.signal.aborted) {
            avoidFirst();
        }
    }
}

/** Follows the feed until the signal aborts or the user loses access to the project. */
export async function follow(scope: Record<string, string>, follower: Follower, signal: AbortSignal): Promise<void> {
    let place = new Place();
    const isOver = (): boolean => signal.aborted;
    while (!isOver()) {
        try {
            await followOnce(scope, place, follower, signal);
        } catch (error) {
            if (error instanceof ApiError && error.code === "GONE") {
                place = new Place();
            } else if (error instanceof ApiError && error.status >= 400 && error.status < 500 && error.status !== 429) {
                follower.onSilent();
                if (place.complete === null) {
                    follower.onGap();
                }
                return;
            }
        }
        if (!isOver()) {
            follower.onSilent();
            await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
        }
    }
}
