/** Formats and parses sizes, durations and other numbers. */

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export function bytes(count: number | null | undefined): string {
    if (count === null || count === undefined) {
        return "–";
    }
    let value = count;
    let unit = 0;
    while (value >= 1024 && unit < UNITS.length - 1) {
        value /= 1024;
        unit++;
    }
    return `${value >= 100 ? Math.round(value) : Number(value.toFixed(1))} ${UNITS[unit] ?? ""}`;
}

/** Parses a size such as "512 MiB", "1.5g" or "4096". Returns null for invalid text. */
export function parseBytes(text: string): number | null {
    const parts = /^\s*(\d+(?:\.\d+)?)\s*([kmgtp]?)i?b?\s*$/i.exec(text);
    if (parts === null) {
        return null;
    }
    const power = ["", "k", "m", "g", "t", "p"].indexOf((parts[2] ?? "").toLowerCase());
    return Math.round(Number(parts[1]) * 1024 ** power);
}

const SECONDS: Record<string, number> = { ms: 0.001, s: 1, m: 60, h: 3600, d: 86400, w: 604800 };

/** Parses "30s", "1h30m", "7d" or a number of seconds into milliseconds. Returns null for invalid text. */
export function parseDuration(text: string): number | null {
    const compact = text.replace(/\s/g, "").toLowerCase();
    if (/^\d+$/.test(compact)) {
        return Number(compact) * 1000;
    }
    if (!/^(\d+(\.\d+)?(ms|s|m|h|d|w))+$/.test(compact)) {
        return null;
    }
    let total_s = 0;
    for (const [, amount, unit] of compact.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h|d|w)/g)) {
        total_s += Number(amount) * (SECONDS[unit ?? ""] ?? 0);
    }
    return Math.round(total_s * 1000);
}

const grouped = new Intl.NumberFormat("en");

export function number(count: number | null | undefined): string {
    return count === null || count === undefined ? "–" : grouped.format(Math.round(count));
}

export function rate(per_second: number | null | undefined): string {
    if (per_second === null || per_second === undefined) {
        return "–";
    }
    return per_second > 0 && per_second < 10 ? per_second.toFixed(1) : number(per_second);
}

/** Formats a share, which is 0% or 100% only if that is exact. */
export function percent(part: number, whole: number): string {
    return whole === 0 ? "–" : `${part === 0 ? 0 : Math.max(1, Math.floor((100 * part) / whole))}%`;
}

/** Formats a latency, which is missing if there were no requests. */
export function latency(us: number | null | undefined): string {
    if (us === null || us === undefined || us === 0) {
        return "–";
    }
    if (us < 1000) {
        return `${Math.round(us)} µs`;
    }
    const ms = us / 1000;
    return ms < 1000 ? `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

/** Formats a duration with at most two units, as in "3 d 4 h" or "12 min". */
export function duration(ms: number | null | undefined): string {
    if (ms === null || ms === undefined) {
        return "–";
    }
    const seconds = Math.max(0, Math.floor(ms / 1000));
    const parts: [number, string][] = [
        [Math.floor(seconds / 86400), "d"],
        [Math.floor(seconds / 3600) % 24, "h"],
        [Math.floor(seconds / 60) % 60, "min"],
        [seconds % 60, "s"],
    ];
    const first = parts.findIndex(([amount]) => amount > 0);
    if (first < 0) {
        return "0 s";
    }
    return parts
        .slice(first, first + 2)
        .filter(([amount]) => amount > 0)
        .map(([amount, unit]) => `${amount} ${unit}`)
        .join(" ");
}

export function ago(ms: number): string {
    return ms < 2000 ? "now" : `${duration(ms).split(/(?<=[a-z]) /)[0] ?? ""} ago`;
}

export function plural(count: number, one: string, many = one + "s"): string {
    return `${number(count)} ${count === 1 ? one : many}`;
}

export function capitalized(text: string): string {
    return text.charAt(0).toUpperCase() + text.slice(1);
}

const IDS_SHOWN = 8;

/** Formats IDs as in "shards 1, 4 and 5". A long list ends with a count, such as "12 more". */
export function numbered(noun: string, ids: number[]): string {
    const rest = ids.length > IDS_SHOWN ? [`${ids.length - IDS_SHOWN} more`] : [];
    const items = [...ids.slice(0, IDS_SHOWN).map(String), ...rest];
    return `${noun}${ids.length === 1 ? "" : "s"} ${new Intl.ListFormat("en-GB").format(items)}`;
}

/** Formats the time of day, and adds the date unless it is today. */
export function clock(at_ms: number): string {
    const at = new Date(at_ms);
    const time = at.toLocaleTimeString("en-GB", { hour: "2-digit", minute: "2-digit" });
    return at.toDateString() === new Date().toDateString() ? time : `${at.toLocaleDateString("en-GB")} ${time}`;
}

export function dateAndTime(at_ms: number): string {
    return new Date(at_ms).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });
}
