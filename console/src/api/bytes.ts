/** Keys and values are bytes. Most are text; the others must survive a way through the page as well. */

/** Text, or the bytes of what is none. */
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

/** One of a pair of members such as key and key_base64. */
export function either(text: string | undefined, base64: string | undefined): Bytes {
    return text ?? fromBase64(base64 ?? "");
}

export function encode(value: Bytes): Uint8Array {
    return typeof value === "string" ? new TextEncoder().encode(value) : value;
}

/** For a query. Equal bytes give equal text, so this names a key as well. */
export function toQuery(value: Bytes): string {
    if (typeof value === "string") {
        return encodeURIComponent(value.toWellFormed());
    }
    return Array.from(value, (byte) => "%" + byte.toString(16).padStart(2, "0")).join("");
}

/** The way back: of what stands in the page's address. */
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

/** A name is shown whole up to here. */
const SHOWN_LETTERS = 400;

/** A key's or a project's name: spaces that nobody would see can be seen, and a very long one leaves room for
 * the rest of the page. */
export function toName(value: Bytes): string {
    const text = toShown(value).replace(/^ +| +$| {2,}/g, (spaces) => "␣".repeat(spaces.length));
    return text.length <= SHOWN_LETTERS ? text : `${text.slice(0, SHOWN_LETTERS - 60)} … ${text.slice(-50)}`;
}

/** The order in which nodes answer keys. */
export function compare(left: Uint8Array, right: Uint8Array): number {
    const common = Math.min(left.length, right.length);
    for (let at = 0; at < common; at++) {
        if (left[at] !== right[at]) {
            return (left[at] ?? 0) - (right[at] ?? 0);
        }
    }
    return left.length - right.length;
}

/** Whatever bytes, as text that shows each of them: control characters would be invisible, and those
 * that turn the direction of writing could make one key look like another. */
export function toShown(value: Bytes): string {
    if (typeof value !== "string") {
        return Array.from(value, (byte) =>
            byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "\\x" + byte.toString(16).padStart(2, "0"),
        ).join("");
    }
    return value.replace(
        /[\p{Cc}\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]/gu,
        (letter) => "\\u" + letter.charCodeAt(0).toString(16).padStart(4, "0"),
    );
}
