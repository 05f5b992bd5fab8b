/** Models a project's keys as a tree of folders, which load page by page and list their subfolders first. It does no
 * rendering; the view requests rows by index. */
import { type Bytes, compare, decode, either, encode, toQuery } from "../api/bytes";
import type { CollectionType, KeyPage } from "../api/types";

export interface Entry {
    name: Bytes;
    folder: Folder | null;
    /** Undefined after a change, until the size is fetched again. */
    size: number | undefined;
    type?: CollectionType | undefined;
    expires_at_ms: number | null;
}

export interface Folder {
    prefix: Bytes;
    depth: number;
    children: Entry[];
    /** The expanded subfolders, sorted by position. */
    opened: { at: number; folder: Folder }[];
    /** The cursor of the next page. It is "" at first, and null after the last page. */
    next: string | null;
    /** The cursor for the subfolders, which are loaded before the keys. */
    next_folders: string | null;
    /** Whether subfolders are loading in the background. This prevents each page of keys from starting another
     * search. */
    is_finding: boolean;
    state: "unread" | "loading" | "idle" | "failed";
    reading: Promise<void> | null;
    /** The changes that arrived during a load, by key. The loaded page may not include them. */
    told: Map<string, { name: Bytes; is_gone: boolean }>;
}

/** A key or a folder. If `entry` is null, the row is a placeholder for the next page. */
export interface Row {
    entry: Entry | null;
    within: Folder;
    position: number;
}

export type Load = (prefix: Bytes, after: string, folders_only: boolean) => Promise<KeyPage>;

/** The search for folders pauses after it has found this many. */
const MANY_FOLDERS = 500;
/** Finding a few folders among millions of keys is slow. After this time, keys are shown while the search continues. */
const FOUND_SOON_MS = 700;

function countOf(folder: Folder): number {
    const own = folder.children.length + (folder.next !== null || folder.state !== "idle" ? 1 : 0);
    return folder.opened.reduce((sum, opened) => sum + countOf(opened.folder), own);
}

/** Returns the index of a name among the children, or the index at which to insert it. */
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

/** Returns the name without its folder's prefix. */
export function restOf(name: Bytes, prefix: Bytes): Bytes {
    if (typeof name === "string" && typeof prefix === "string") {
        return name.slice(prefix.length);
    }
    return decode(encode(name).subarray(encode(prefix).length));
}

export class Tree {
    readonly root: Folder;
    /** The error of the last page that failed to load. */
    error: unknown = null;
    private readonly load: Load;
    private readonly delimiter: string;
    /** Whether new keys are inserted. It is false with a filter, because only the server evaluates filters. */
    private readonly takes_new: boolean;
    private readonly changed: () => void;
    /** The folders to expand as soon as they are loaded. */
    private readonly to_open: Set<string>;

    /** `opened` lists the folders that were expanded before a reload. */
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

    /** Loads the folder's next page, if there is one. Concurrent calls share one request. */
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

    /** Returns the number of folders found. */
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

    /** Expands a subfolder automatically if it is the folder's only child. */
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
            // The entry may already exist, because pages of keys repeat the folders, and change events also add
            // entries.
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

    /** Expands the loaded folders that contain a key. */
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

    /** Updates the tree after a key was written or deleted, or its expiry changed. */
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
