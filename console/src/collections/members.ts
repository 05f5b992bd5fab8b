/** Converts the elements of each collection type to rows with a member and a value. */
import { type Bytes, fromBase64, toBase64, toShown } from "../api/bytes";
import type { Cell, CollectionType, ElementPage } from "../api/types";
import { dateAndTime } from "../format";

export type MemberType = Exclude<CollectionType, "queue">;

export interface Member {
    /** A field, a member, a list index or a stream ID. */
    member: Bytes;
    value: Bytes;
    /** False for the rows that describe a stream and its groups. */
    is_removable: boolean;
}

export const LABELS: Record<MemberType, { noun: string; member: string; value: string | null; searched: string }> = {
    hash: { noun: "field", member: "Field", value: "Value", searched: "Part of a field or value" },
    list: { noun: "element", member: "Index", value: "Value", searched: "Part of a value" },
    set: { noun: "member", member: "Member", value: null, searched: "Part of a member" },
    zset: { noun: "member", member: "Member", value: "Score", searched: "Part of a member" },
    stream: { noun: "entry", member: "ID", value: "Contents", searched: "Part of an ID, field or value" },
};

/** The names of the stored order and of its reverse. */
export const ORDERS: Record<MemberType, [string, string]> = {
    hash: ["Ascending", "Descending"],
    list: ["First to last", "Last to first"],
    set: ["Ascending", "Descending"],
    zset: ["Lowest score first", "Highest score first"],
    stream: ["Oldest first", "Newest first"],
};

const PREVIEW_LENGTH = 120;

export function typeName(type: CollectionType | undefined): string {
    return type === "zset" ? "sorted set" : (type ?? "string");
}

export function preview(value: Bytes): string {
    return toShown(value.slice(0, PREVIEW_LENGTH)) + (value.length > PREVIEW_LENGTH ? "…" : "");
}

function decodeCell(cell: Cell): Bytes {
    return typeof cell === "string" ? cell : fromBase64(cell.base64);
}

/** Returns a member of a request body. */
export function bodyField(name: string, value: Bytes): Record<string, string> {
    return typeof value === "string" ? { [name]: value } : { [`${name}_base64`]: toBase64(value) };
}

function streamRow([kind = "", name = "", ...rest]: string[]): Member {
    if (kind === "entry") {
        const value = rest.map((cell, at) => (at % 2 === 0 ? `${at > 0 ? ", " : ""}${cell}: ` : cell)).join("");
        return { member: name, value, is_removable: true };
    }
    const [first = "", second = "", , fourth = ""] = rest;
    const texts: Record<string, () => string> = {
        stream: () => `last ID ${name}, ${first} added in total`,
        group: () => `${name}, delivered up to ${first}`,
        consumer: () => `${first} in ${name}, last seen ${dateAndTime(Number(second))}`,
        pending: () => `${first} for ${second} in ${name}, delivery ${fourth}`,
    };
    return { member: `(${kind})`, value: texts[kind]?.() ?? name, is_removable: false };
}

export function membersOf(page: ElementPage, offset: number): Member[] {
    return page.elements.map((element, at) => {
        const cells = (Array.isArray(element) ? element : [element]).map(decodeCell);
        if (page.type === "stream") {
            return streamRow(cells.map(toShown));
        }
        const [member = "", value = ""] = page.type === "list" ? [String(page.ranks?.[at] ?? offset + at), ...cells] : cells;
        // The server prints 17 digits, as in 0.10000000000000001. The shortest form is the same number.
        const is_score = page.type === "zset" && Number.isFinite(Number(value));
        return { member, value: is_score ? String(Number(value)) : value, is_removable: true };
    });
}
