/** Preserves a value's line endings (LF, CRLF or CR), although a text area converts them all to LF. */

interface Lines {
    texts: string[];
    ends: string[];
}

function split(text: string): Lines {
    const parts = text.split(/(\r\n|\r|\n)/);
    return {
        texts: parts.filter((_, at) => at % 2 === 0),
        ends: parts.filter((_, at) => at % 2 === 1),
    };
}

/** Converts all line endings to LF, as a text area does. */
export function toField(text: string): string {
    return text.replace(/\r\n?/g, "\n");
}

function mostCommon(ends: string[]): string {
    const count = (end: string): number => ends.filter((one) => one === end).length;
    return ["\n", "\r\n", "\r"].reduce((best, end) => (count(end) > count(best) ? end : best));
}

/** Restores the line endings of `original` in `edited`. Lines before and after the edited range keep their endings,
 * and lines within it get the most common one. */
export function fromField(edited: string, original: string): string {
    if (!original.includes("\r")) {
        return edited;
    }
    const old = split(original);
    const now = edited.split("\n");
    const n_ends = now.length - 1;
    const most = Math.min(n_ends, old.ends.length);
    let before = 0;
    while (before < most && now[before] === old.texts[before]) {
        before++;
    }
    let behind = 0;
    while (behind < most - before && now.at(-1 - behind) === old.texts.at(-1 - behind)) {
        behind++;
    }
    const is_same_count = n_ends === old.ends.length;
    const common = mostCommon(old.ends);
    const endOf = (at: number): string => {
        if (at >= n_ends - behind) {
            return old.ends[old.ends.length - (n_ends - at)] ?? common;
        }
        return (at < before || is_same_count ? old.ends[at] : undefined) ?? common;
    };
    return now.map((line, at) => (at < n_ends ? line + endOf(at) : line)).join("");
}
