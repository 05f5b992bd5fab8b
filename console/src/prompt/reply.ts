/** Formats a RESP2 reply like redis-cli. */
import { decode, encode, toShown } from "../api/bytes";

const BYTES_SHOWN = 64 * 1024;
const LINES_SHOWN = 1000;
const TRUNCATED = "(The rest of the reply is not shown.)";

export interface Reply {
    text: string;
    is_error: boolean;
}

/** Uses only escapes that the prompt accepts, so that a key can be pasted into the next command. */
function quote(bytes: Uint8Array): string {
    const escaped = Uint8Array.from([...bytes].flatMap((byte) => (byte === 0x22 || byte === 0x5c ? [0x5c, byte] : [byte])));
    const text = decode(escaped);
    if (typeof text !== "string") {
        return `"${toShown(text)}"`;
    }
    const letters = Array.from(text, (letter) => (toShown(letter) === letter ? letter : toShown(encode(letter))));
    return `"${letters.join("")}"`;
}

/** Reports such as that of INFO consist of printable lines, and are easier to read without escapes. */
function formatString(bytes: Uint8Array, is_report: boolean): string {
    return is_report ? new TextDecoder().decode(bytes).trimEnd().split(/\r?\n/).map(toShown).join("\n") : quote(bytes);
}

/** Yields the length of each non-empty array, and the text of every other value. */
function* valuesOf(bytes: Uint8Array, is_report: boolean): Generator<number | string> {
    for (let at = 0, end = bytes.indexOf(13); end >= 0; end = bytes.indexOf(13, at)) {
        const line = new TextDecoder().decode(bytes.subarray(at, end));
        const [kind, text] = [line.charAt(0), line.slice(1)];
        at = end + 2;
        if (line === "$-1" || line === "*-1") {
            yield "(nil)";
        } else if (kind === "*") {
            yield text === "0" ? "(empty array)" : Number(text);
        } else if (kind === "$") {
            yield formatString(bytes.subarray(at, at + Number(text)), is_report);
            at += Number(text) + 2;
        } else {
            yield ({ ":": "(integer) ", "-": "(error) " }[kind] ?? "") + toShown(text);
        }
    }
}

/** A script chooses how deeply its reply is nested, so this function does not recurse. */
function linesOf(values: Iterable<number | string>): string[] {
    const lines: string[] = [];
    const open: { length: number; seen: number; indent: number }[] = [];
    let line = "";
    for (const value of values) {
        const parent = open.at(-1);
        if (parent !== undefined) {
            parent.seen++;
            line = `${line.padEnd(parent.indent)}${String(parent.seen).padStart(String(parent.length).length)}) `;
        }
        if (typeof value === "number") {
            open.push({ length: value, seen: 0, indent: line.length });
            continue;
        }
        if (lines.push(line + value) > LINES_SHOWN) {
            break;
        }
        line = "";
        open.length = open.findLastIndex(({ seen, length }) => seen < length) + 1;
    }
    return lines;
}

/** Downloads only as much of the reply as is shown. */
export async function readReply(response: Response, is_report: boolean): Promise<Reply> {
    const reader = response.body?.getReader();
    const bytes = new Uint8Array(BYTES_SHOWN);
    let size = 0;
    while (size <= BYTES_SHOWN) {
        const chunk = (await reader?.read())?.value;
        if (chunk === undefined) {
            break;
        }
        bytes.set(chunk.subarray(0, BYTES_SHOWN - size), size);
        size += chunk.length;
    }
    await reader?.cancel();
    const lines = linesOf(valuesOf(bytes.subarray(0, size), is_report));
    const shown = size > BYTES_SHOWN || lines.length > LINES_SHOWN ? [...lines.slice(0, LINES_SHOWN), TRUNCATED] : lines;
    return { text: shown.join("\n"), is_error: bytes[0] === 0x2d };
}
