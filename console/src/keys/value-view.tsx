/** Shows a value as JSON, text or bytes. */
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";

import { type Bytes, encode, toHex } from "../api/bytes";
import { bytes, plural } from "../format";
import { Button, Radio } from "../ui/parts";
import { parseJson } from "./json";
import { JsonView } from "./json-view";

type Form = "JSON" | "Text" | "Bytes";

const LINE_BYTES = 16;
const SHOWN_BYTES = 4096;
const SHOWN_LETTERS = 200_000;

function hexLine(part: Uint8Array, at: number): string {
    const hex = Array.from(part, (byte) => toHex(byte, 2)).join(" ");
    const letters = Array.from(part, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "."));
    return `${toHex(at, 6)}  ${hex.padEnd(LINE_BYTES * 3)} ${letters.join("")}`;
}

function BytesView({ value }: { value: Uint8Array }): JSX.Element {
    const [shown, setShown] = useState(SHOWN_BYTES);
    const lines: string[] = [];
    for (let at = 0; at < Math.min(value.length, shown); at += LINE_BYTES) {
        lines.push(hexLine(value.subarray(at, at + LINE_BYTES), at));
    }
    return (
        <>
            <pre class="hex">{lines.join("\n")}</pre>
            {value.length > shown && (
                <Button class="quiet" onClick={() => setShown(shown * 8)}>
                    {bytes(value.length - shown)} more
                </Button>
            )}
        </>
    );
}

export function ValueView({ value }: { value: Bytes }): JSX.Element {
    const json = useMemo(() => (typeof value === "string" ? parseJson(value) : null), [value]);
    const forms: Form[] = [
        ...(json === null ? [] : (["JSON"] as const)),
        ...(typeof value === "string" ? (["Text"] as const) : []),
        "Bytes",
    ];
    const [wanted, setWanted] = useState<Form>("JSON");
    const form = forms.includes(wanted) ? wanted : (forms[0] ?? "Bytes");
    return (
        <div class="value">
            <fieldset class="choice small">
                <legend class="hidden">Show the value as</legend>
                {forms.map((one) => (
                    <Radio key={one} name="form" checked={one === form} onChange={() => setWanted(one)}>
                        {one}
                    </Radio>
                ))}
            </fieldset>
            <div class="shown" tabIndex={0} role="region" aria-label="Value">
                {form === "JSON" && json !== null && <JsonView json={json} />}
                {form === "Text" && typeof value === "string" && (
                    <>
                        <pre>{value.slice(0, SHOWN_LETTERS)}</pre>
                        {value === "" && <p class="hint">The value is empty.</p>}
                        {value.length > SHOWN_LETTERS && (
                            <p class="hint">
                                {plural(value.length - SHOWN_LETTERS, "more letter")}: download the value to see them.
                            </p>
                        )}
                    </>
                )}
                {form === "Bytes" && <BytesView value={encode(value)} />}
            </div>
        </div>
    );
}
