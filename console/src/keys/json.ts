/** A lossless JSON parser. Unlike JSON.parse(), it preserves long numbers and duplicate members. */

export type Json =
    | { kind: "object"; members: [string, Json][] }
    | { kind: "array"; items: Json[] }
    | { kind: "string" | "number" | "word"; text: string };

const TOKEN = /\s*([{}[\],:]|"[^"\\]*(?:\\.[^"\\]*)*"|[^\s{}[\],:"]+)/gy;

class Reader {
    private readonly tokens: string[];
    private at = 0;

    constructor(text: string) {
        this.tokens = Array.from(text.matchAll(TOKEN), (match) => match[1] ?? "");
    }

    private take(): string {
        return this.tokens[this.at++] ?? "";
    }

    /** Reads items up to the closing bracket. */
    private until(end: string, item: () => void): void {
        if (this.tokens[this.at] === end) {
            this.at++;
            return;
        }
        do {
            item();
        } while (this.take() === ",");
    }

    value(): Json {
        const token = this.take();
        if (token === "{") {
            const members: [string, Json][] = [];
            this.until("}", () => {
                const name = this.take();
                this.take();
                members.push([name, this.value()]);
            });
            return { kind: "object", members };
        }
        if (token === "[") {
            const items: Json[] = [];
            this.until("]", () => items.push(this.value()));
            return { kind: "array", items };
        }
        if (token.startsWith('"')) {
            return { kind: "string", text: token };
        }
        return { kind: /^[-\d]/.test(token) ? "number" : "word", text: token };
    }
}

/** Returns null if the text is not JSON, or is nested too deeply to show. */
export function parseJson(text: string): Json | null {
    try {
        JSON.parse(text);
        return new Reader(text).value();
    } catch {
        return null;
    }
}

/** Pretty-prints JSON, and preserves the original spelling of each value. */
export function tidy(json: Json, indent = ""): string {
    const inner = indent + "  ";
    if (json.kind === "object") {
        const members = json.members.map(([name, value]) => `${inner}${name}: ${tidy(value, inner)}`);
        return members.length === 0 ? "{}" : `{\n${members.join(",\n")}\n${indent}}`;
    }
    if (json.kind === "array") {
        const items = json.items.map((item) => inner + tidy(item, inner));
        return items.length === 0 ? "[]" : `[\n${items.join(",\n")}\n${indent}]`;
    }
    return json.text;
}
