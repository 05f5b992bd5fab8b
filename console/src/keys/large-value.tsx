/** Previews the beginning of a value that is too large to show in full. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, decode, toQuery } from "../api/bytes";
import { stream } from "../api/client";
import { bytes } from "../format";
import { useLoaded } from "../ui/hooks";
import { Button, Failure, Waiting } from "../ui/parts";
import { useDatabase } from "./database";
import { ValueView } from "./value-view";

const FIRST_BYTES = 64 * 1024;
const GROWTH = 8;

async function readBegin(query: Record<string, Bytes>, wanted: number, signal: AbortSignal): Promise<Uint8Array> {
    const response = await stream("value", { query, signal });
    const reader = (response.body ?? new ReadableStream<Uint8Array>()).getReader();
    const begin = new Uint8Array(wanted);
    let size = 0;
    while (size < wanted) {
        const { done, value } = await reader.read();
        if (done) {
            break;
        }
        const part = value.subarray(0, wanted - size);
        begin.set(part, size);
        size += part.length;
    }
    await reader.cancel();
    return begin.subarray(0, size);
}

/** Decodes the preview as text if possible. The preview may end in the middle of a character. */
function textOf(begin: Uint8Array): Bytes {
    for (let cut = 0; cut < 4; cut++) {
        const text = decode(begin.subarray(0, begin.length - cut));
        if (typeof text === "string") {
            return text;
        }
    }
    return begin;
}

export function LargeValue(props: { project: string; name: Bytes; version: number; size: number }): JSX.Element {
    const { project, name, version, size } = props;
    const query = { project, ...useDatabase(), key: name };
    const [wanted, setWanted] = useState(FIRST_BYTES);
    const id = `${project}/${toQuery(name)} ${version} ${wanted}`;
    const { data, error, reload } = useLoaded(id, (signal) => readBegin(query, Math.min(wanted, size), signal));
    if (error !== null) {
        return <Failure error={error} retry={reload} />;
    }
    return (
        <>
            <p class="hint">
                The first {bytes(Math.min(wanted, size))} of {bytes(size)}.{" "}
                {wanted < size && (
                    <Button class="quiet inline" onClick={() => setWanted(wanted * GROWTH)}>
                        Show more
                    </Button>
                )}
            </p>
            {data === null ? <Waiting /> : <ValueView value={textOf(data)} />}
        </>
    );
}
