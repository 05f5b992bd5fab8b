/** Converts keys and values between bytes and text. Binary data must pass through the console unchanged. */

/** A string if the bytes are valid UTF-8, and otherwise the raw bytes. */
export type Bytes = string | Uint8Array;

export function fromBase64(text: string): Uint8Array {
    return Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));
}

export function toBase64(bytes: Uint8Array): string {
    let letters = "";
    for (let at = 0; at < bytes.length; at += 8192) {
        letters += String.fromCharCode(...bytes.subarray(at, at + 8192));
    }
    return btoa(letters);
}

/** Decodes whichever field of a pair, such as `key` and `key_base64`, is present. */
export function either(text: string | undefined, base64: string | undefined): Bytes {
    return text ?? fromBase64(base64 ?? "");
}

export function encode(value: Bytes): Uint8Array {
    return typeof value === "string" ? new TextEncoder().encode(value) : value;
}

/** Returns a string if the bytes are valid UTF-8, and otherwise the bytes. */
export function decode(bytes: Uint8Array): Bytes {
    try {
        return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    } catch {
        return bytes;
    }
}

export function toHex(value: number, digits: number): string {
    return value.toString(16).padStart(digits, "0");
}

/** Encodes bytes for a query string. Equal bytes give equal text, so the result can also identify a key. */
export function toQuery(value: Bytes): string {
    if (typeof value === "string") {
        return encodeURIComponent(value.toWellFormed());
    }
    return Array.from(value, (byte) => "%" + toHex(byte, 2)).join("");
}

/** Decodes the result of toQuery(), as found in the page's URL. */
export function fromQuery(text: string): Bytes {
    try {
        return decodeURIComponent(text);
    } catch {
        const bytes: number[] = [];
        for (let at = 0; at < text.length; at++) {
            const hex = text[at] === "%" ? parseInt(text.slice(at + 1, at + 3), 16) : NaN;
            bytes.push(Number.isNaN(hex) ? text.charCodeAt(at) : hex);
            at += Number.isNaN(hex) ? 0 : 2;
        }
        return Uint8Array.from(bytes);
    }
}

/** Longer names are truncated. */
const SHOWN_LETTERS = 400;

/** Formats a key or project name for display. It reveals invisible spaces and truncates long names. */
export function toName(value: Bytes): string {
    const text = toShown(value).replace(/^ +| +$| {2,}/g, (spaces) => "␣".repeat(spaces.length));
    return text.length <= SHOWN_LETTERS ? text : `${text.slice(0, SHOWN_LETTERS - 60)} … ${text.slice(-50)}`;
}

/** Compares keys in byte order, as the server does. */
export function compare(left: Uint8Array, right: Uint8Array): number {
    const common = Math.min(left.length, right.length);
    for (let at = 0; at < common; at++) {
        if (left[at] !== right[at]) {
            return (left[at] ?? 0) - (right[at] ?? 0);
        }
    }
    return left.length - right.length;
}

/** Formats bytes for display. It escapes control characters, which are invisible, and bidirectional marks, which
 * could make one key look like another. */
export function toShown(value: Bytes): string {
    if (typeof value !== "string") {
        return Array.from(value, (byte) =>
            byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "\\x" + toHex(byte, 2),
        ).join("");
    }
    return value.replace(
        /[\p{Cc}\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]/gu,
        (letter) => "\\u" + toHex(letter.charCodeAt(0), 4),
    );
}
