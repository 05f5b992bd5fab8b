/** The keys of a project as folders that are read page by page, each with its folders first. Knows nothing of
 * the screen: it has rows by their number, however many there are. */
import { type Bytes, compare, either, encode, toQuery } from "../api/bytes";
import type { CollectionType, KeyPage } from "../api/types";

export interface Entry {
    name: Bytes;
    folder: Folder | null;
    /** Undefined once a change was told: nobody has asked again yet. */
    size: number | undefined;
    type?: CollectionType | undefined;
    expires_at_ms: number | null;
}

export interface Folder {
    prefix: Bytes;
    depth: number;
    children: Entry[];
    /** Those among the children that show what they hold, by position. */
    opened: { at: number; folder: Folder }[];
    /** What the next page begins behind, "" at first; null once all is there. */
    next: string | null;
    /** The same for its folders alone, which are read before. */
    next_folders: string | null;
    /** They are read on while keys are shown: once, however many pages of keys come meanwhile. */
    is_finding: boolean;
    state: "unread" | "loading" | "idle" | "failed";
    reading: Promise<void> | null;
    /** Changes that came while it was loading, by key: the page may be older than they are. */
    told: Map<string, { name: Bytes; is_gone: boolean }>;
}

/** A key or a folder; or, with `entry` null, the place where the next page will stand. */
export interface Row {
    entry: Entry | null;
    within: Folder;
    position: number;
}

export type Load = (prefix: Bytes, after: string, folders_only: boolean) => Promise<KeyPage>;

/** So many folders are shown before more are read. */
const MANY_FOLDERS = 500;
/** A few folders among millions of keys take longer to find: from then on they come above the first keys. */
const FOUND_SOON_MS = 700;

function countOf(folder: Folder): number {
    const own = folder.children.length + (folder.next !== null || folder.state !== "idle" ? 1 : 0);
    return folder.opened.reduce((sum, opened) => sum + countOf(opened.folder), own);
}

/** Where a name is among the children, or would have to be. */
function placeOf(folder: Folder, name: Bytes, is_folder: boolean): { at: number; found: boolean } {
    const wanted = encode(name);
    let low = 0;
    let high = folder.children.length;
    while (low < high) {
        const middle = (low + high) >> 1;
        const child = folder.children[middle];
        const is_other = (child?.folder !== null) !== is_folder;
        const order = is_other ? (is_folder ? 1 : -1) : compare(encode(child?.name ?? ""), wanted);
        if (order === 0) {
            return { at: middle, found: true };
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return { at: low, found: false };
}

function indexOf(bytes: Uint8Array, wanted: Uint8Array, from: number): number {
    for (let at = from; at + wanted.length <= bytes.length; at++) {
        if (wanted.every((byte, offset) => bytes[at + offset] === byte)) {
            return at;
        }
    }
    return -1;
}

export function decode(bytes: Uint8Array): Bytes {
    try {
        return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    } catch {
        return bytes;
    }
}

/** The part of a name that its folder does not say already. */
export function restOf(name: Bytes, prefix: Bytes): Bytes {
    if (typeof name === "string" && typeof prefix === "string") {
        return name.slice(prefix.length);
    }
    return decode(encode(name).subarray(encode(prefix).length));
}

export class Tree {
    readonly root: Folder;
    /** Why the last page that could not be read was not. */
    error: unknown = null;
    private readonly load: Load;
    private readonly delimiter: string;
    /** With a filter, nobody here can tell whether a new key belongs to the list. */
    private readonly takes_new: boolean;
    private readonly changed: () => void;
    /** Folders that are to be open as soon as they are found. */
    private readonly to_open: Set<string>;

    /** `opened`: what another tree of the same keys had open. */
    constructor(options: { load: Load; delimiter: string; takes_new: boolean; changed: () => void; opened: string[] }) {
        this.load = options.load;
        this.delimiter = options.delimiter;
        this.takes_new = options.takes_new;
        this.changed = options.changed;
        this.to_open = new Set(options.opened);
        this.root = this.newFolder("", 0);
    }

    private newFolder(prefix: Bytes, depth: number): Folder {
        const next_folders = this.delimiter === "" ? null : "";
        return {
            prefix,
            depth,
            children: [],
            opened: [],
            next: "",
            next_folders,
            is_finding: false,
            state: "unread",
            reading: null,
            told: new Map(),
        };
    }

    get opened(): string[] {
        const namesIn = (folder: Folder): string[] =>
            folder.opened.flatMap((one) => [toQuery(one.folder.prefix), ...namesIn(one.folder)]);
        return [...this.to_open, ...namesIn(this.root)];
    }

    get count(): number {
        return countOf(this.root);
    }

    rowAt(number: number): Row | null {
        let folder = this.root;
        let left = number;
        for (;;) {
            let before = 0;
            let inner: Folder | null = null;
            for (const opened of folder.opened) {
                const first = opened.at + 1 + before;
                if (left < first) {
                    break;
                }
                const count = countOf(opened.folder);
                if (left < first + count) {
                    inner = opened.folder;
                    left -= first;
                    break;
                }
                before += count;
            }
            if (inner === null) {
                const position = left - before;
                if (position > folder.children.length || position < 0) {
                    return null;
                }
                return { entry: folder.children[position] ?? null, within: folder, position };
            }
            folder = inner;
        }
    }

    /** Reads the folder's next page, if there is one. Who comes while it is read waits for the same. */
    more(folder: Folder): Promise<void> {
        if (folder.state === "idle" && folder.next === null) {
            return Promise.resolve();
        }
        folder.reading ??= this.read(folder).finally(() => (folder.reading = null));
        return folder.reading;
    }

    private async read(folder: Folder): Promise<void> {
        folder.state = "loading";
        this.changed();
        try {
            const found = folder.is_finding ? 0 : await this.findFolders(folder, Date.now() + FOUND_SOON_MS);
            if (found < MANY_FOLDERS) {
                this.findOn(folder);
                const page = await this.load(folder.prefix, folder.next ?? "", false);
                this.take(folder, page);
                folder.next = page.next;
            }
            folder.state = "idle";
            folder.told.forEach(({ name, is_gone }) => this.apply(name, is_gone));
            this.openOnly(folder);
        } catch (error) {
            this.error = error;
            folder.state = "failed";
        }
        folder.told.clear();
        this.changed();
    }

    private findOn(folder: Folder): void {
        if (folder.next_folders === null || folder.is_finding) {
            return;
        }
        folder.is_finding = true;
        void this.findFolders(folder, Infinity)
            .finally(() => (folder.is_finding = false))
            .then(this.changed, () => undefined);
    }

    /** Answers how many there were. */
    private async findFolders(folder: Folder, until_ms: number): Promise<number> {
        let found = 0;
        while (folder.next_folders !== null && found < MANY_FOLDERS && Date.now() < until_ms) {
            const page = await this.load(folder.prefix, folder.next_folders, true);
            this.take(folder, page);
            folder.next_folders = page.next;
            found += page.entries.length;
        }
        return found;
    }

    /** A folder that holds nothing but one folder has nothing to choose from. */
    private openOnly(folder: Folder): void {
        const [only] = folder.children;
        if (folder.children.length === 1 && folder.next === null && only?.folder && folder.opened.length === 0) {
            folder.opened.push({ at: 0, folder: only.folder });
            void this.more(only.folder);
        }
    }

    private take(folder: Folder, page: KeyPage): void {
        const now = Date.now();
        for (const entry of page.entries) {
            const is_folder = entry.prefix !== undefined || entry.prefix_base64 !== undefined;
            const name = is_folder
                ? either(entry.prefix, entry.prefix_base64)
                : either(entry.key, entry.key_base64);
            // Folders come again among the keys, and a change may have put either here.
            const { at, found } = placeOf(folder, name, is_folder);
            if (!found) {
                const expires_at_ms = typeof entry.ttl_ms === "number" ? now + entry.ttl_ms : null;
                this.insert(folder, at, name, is_folder, { size: entry.size, type: entry.type, expires_at_ms });
            }
        }
    }

    isOpen(row: Row): boolean {
        return row.within.opened.some((opened) => opened.at === row.position);
    }

    toggle(row: Row): void {
        const folder = row.entry?.folder;
        if (folder === undefined || folder === null) {
            return;
        }
        const { opened } = row.within;
        const at = opened.findIndex((one) => one.at === row.position);
        if (at >= 0) {
            opened.splice(at, 1);
        } else {
            opened.push({ at: row.position, folder });
            opened.sort((left, right) => left.at - right.at);
            void this.more(folder);
        }
        this.changed();
    }

    /** Opens the folders that a key lies in, as far as they have been read. */
    async reveal(name: Bytes): Promise<void> {
        const bytes = encode(name);
        let folder = this.root;
        for (;;) {
            const { child, is_folder } = this.childOf(folder, name, bytes);
            const { at, found } = placeOf(folder, child, is_folder);
            const inner = folder.children[at]?.folder;
            if (!is_folder || !found || !inner) {
                return;
            }
            if (!folder.opened.some((opened) => opened.at === at)) {
                this.toggle({ entry: folder.children[at] ?? null, within: folder, position: at });
            }
            if (inner.state !== "idle") {
                await this.more(inner);
            }
            folder = inner;
        }
    }

    /** A key has a new value or a new expiry, or is gone. */
    apply(name: Bytes, is_gone: boolean): void {
        let folder = this.root;
        const bytes = encode(name);
        for (;;) {
            const { child, is_folder } = this.childOf(folder, name, bytes);
            const { at, found } = placeOf(folder, child, is_folder);
            if (is_folder && found) {
                const inner = folder.children[at]?.folder;
                if (!inner || inner.state === "unread") {
                    return;
                }
                folder = inner;
                continue;
            }
            if (folder.state === "loading") {
                folder.told.set(toQuery(name), { name, is_gone });
            }
            if (found) {
                this.update(folder, at, is_gone);
            } else if (!is_gone && this.takes_new && folder.state === "idle") {
                const next = is_folder ? folder.next_folders : folder.next;
                if (at < folder.children.length || next === null) {
                    this.insert(folder, at, child, is_folder, { size: undefined, expires_at_ms: null });
                }
            }
            return;
        }
    }

    private childOf(folder: Folder, name: Bytes, bytes: Uint8Array): { child: Bytes; is_folder: boolean } {
        const delimiter = encode(this.delimiter);
        const end = delimiter.length === 0 ? -1 : indexOf(bytes, delimiter, encode(folder.prefix).length);
        return end < 0
            ? { child: name, is_folder: false }
            : { child: decode(bytes.subarray(0, end + delimiter.length)), is_folder: true };
    }

    private update(folder: Folder, at: number, is_gone: boolean): void {
        const entry = folder.children[at];
        if (entry === undefined) {
            return;
        }
        if (!is_gone) {
            entry.size = undefined;
            return;
        }
        folder.children.splice(at, 1);
        for (const opened of folder.opened) {
            opened.at -= opened.at > at ? 1 : 0;
        }
    }

    private insert(
        folder: Folder,
        at: number,
        name: Bytes,
        is_folder: boolean,
        facts: Omit<Entry, "name" | "folder">,
    ): void {
        const inner = is_folder ? this.newFolder(name, folder.depth + 1) : null;
        folder.children.splice(at, 0, { name, folder: inner, ...facts });
        for (const opened of folder.opened) {
            opened.at += opened.at >= at ? 1 : 0;
        }
        if (inner !== null && this.to_open.delete(toQuery(name))) {
            this.toggle({ entry: folder.children[at] ?? null, within: folder, position: at });
        }
    }
}
