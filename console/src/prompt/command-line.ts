/** Parses a command line with the quoting rules of redis-cli. */
import { encode } from "../api/bytes";

const WORD = /^(?:"((?:\\.|[^"\\])*)"|'((?:\\'|\\(?!')|[^'\\])*)'|([^\s"']\S*))(?:\s+|$)/su;
const ESCAPES: Record<string, string> = { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" };

function decodeEscapes(text: string): Uint8Array {
    const parts = [...text.matchAll(/\\x([0-9a-fA-F]{2})|\\(.)|[^\\]+/gsu)];
    return Uint8Array.from(
        parts.flatMap(([plain, hex, letter]) => {
            if (hex !== undefined) {
                return [parseInt(hex, 16)];
            }
            return [...encode(letter === undefined ? plain : (ESCAPES[letter] ?? letter))];
        }),
    );
}

/** Returns null if a quote is not closed, or is not followed by a space. */
export function splitLine(line: string): Uint8Array[] | null {
    const words: Uint8Array[] = [];
    for (let rest = line.trim(); rest !== ""; ) {
        const match = WORD.exec(rest);
        if (match === null) {
            return null;
        }
        const [whole, double, single, bare = ""] = match;
        words.push(double === undefined ? encode(single?.replaceAll("\\'", "'") ?? bare) : decodeEscapes(double));
        rest = rest.slice(whole.length);
    }
    return words;
}

/** Describes what a command would delete, or returns null if the command needs no confirmation. */
export function warningFor(words: Uint8Array[], project: string, db: string): string | null {
    const [name = "", ...args] = words.map((word) => new TextDecoder().decode(word).toLowerCase());
    if (name === "flushdb" || name === "flushall") {
        return `This command deletes all keys in ${name === "flushdb" ? `database ${db}` : "all databases"} of ${project}.`;
    }
    if (name === "project" && args[0] === "delete") {
        return "This command deletes a project with all its keys and tokens.";
    }
    const wraps_flush = ["once", "eval"].includes(name) && args.some((word) => /\bflush(db|all)\b/.test(word));
    return wraps_flush ? `This command may delete all keys of ${project}.` : null;
}
