/** What somebody typed and has not saved: it stays in the tab through other pages, a reload and the end of
 * a session, until it is saved or thrown away. When a session ends it is sealed, and only a sign-in with the
 * same secret opens it again. */
import { useCallback, useMemo, useState } from "preact/hooks";

import { fromBase64, toBase64 } from "../api/bytes";

const PREFIX = "invoke-kv-typed ";
const SEALED = "invoke-kv-sealed ";
const SEAL = "invoke-kv-seal";
const SALT = "invoke-kv-salt";
const ROUNDS = 200_000;
const NONCE_BYTES = 12;
/** What the browser has no room for lasts as long as the page. */
const unstored = new Map<string, string>();

function read(name: string): string | null {
    return unstored.get(name) ?? sessionStorage.getItem(name);
}

function write(name: string, text: string | null): void {
    unstored.delete(name);
    sessionStorage.removeItem(name);
    if (text === null) {
        return;
    }
    try {
        sessionStorage.setItem(name, text);
    } catch {
        unstored.set(name, text);
    }
}

function namesOf(prefix: string): string[] {
    return [...new Set([...Object.keys(sessionStorage), ...unstored.keys()])].filter((name) => name.startsWith(prefix));
}

/** State of this name, null at first; whoever uses the name next finds it again. */
export function useKept<T>(name: string): [T | null, (value: T | null) => void] {
    const [round, setRound] = useState(0);
    const value = useMemo(() => JSON.parse(read(PREFIX + name) ?? "null") as T | null, [name, round]);
    const keep = useCallback(
        (changed: T | null): void => {
            write(PREFIX + name, changed === null ? null : JSON.stringify(changed));
            setRound((count) => count + 1);
        },
        [name],
    );
    return [value, keep];
}

export function countKept(): number {
    return namesOf(PREFIX).length;
}

/** Who signs out leaves nothing to whoever comes next. */
export function dropKept(): void {
    namesOf(PREFIX).forEach((name) => write(name, null));
    write(SEAL, null);
}

/* --- sealed ------------------------------------------------------------------------------------------------ */

function importSeal(seal: string): Promise<CryptoKey> {
    return crypto.subtle.importKey("raw", fromBase64(seal) as BufferSource, "AES-GCM", false, ["encrypt", "decrypt"]);
}

async function sealOf(user: string, secret: string): Promise<string> {
    const salt = read(SALT) ?? toBase64(crypto.getRandomValues(new Uint8Array(16)));
    write(SALT, salt);
    const typed = new TextEncoder().encode(JSON.stringify([user, secret]));
    const base = await crypto.subtle.importKey("raw", typed, "PBKDF2", false, ["deriveBits"]);
    const how = { name: "PBKDF2", hash: "SHA-256", salt: fromBase64(salt) as BufferSource, iterations: ROUNDS };
    return toBase64(new Uint8Array(await crypto.subtle.deriveBits(how, base, 256)));
}

/** Once nobody is signed in any more. What was typed without a sign-in belongs to nobody, and goes. */
export async function sealKept(): Promise<void> {
    const names = namesOf(PREFIX);
    const seal = read(SEAL);
    const texts = JSON.stringify(names.map((name) => [name, read(name)]));
    dropKept();
    if (seal !== null && names.length > 0) {
        const iv = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
        const text = new TextEncoder().encode(texts);
        const closed = await crypto.subtle.encrypt({ name: "AES-GCM", iv }, await importSeal(seal), text);
        write(SEALED + toBase64(iv), toBase64(new Uint8Array(closed)));
    }
}

export function countSealed(): number {
    return namesOf(SEALED).length;
}

/** Gives back what was typed before by whoever signs in now; others' stays sealed. */
export async function unsealKept(user: string, secret: string): Promise<void> {
    if (!isSecureContext) {
        return; // nodes take no sign-in from there
    }
    const seal = await sealOf(user, secret);
    const key = await importSeal(seal);
    write(SEAL, seal);
    for (const name of namesOf(SEALED)) {
        try {
            const iv = fromBase64(name.slice(SEALED.length)) as BufferSource;
            const closed = fromBase64(read(name) ?? "") as BufferSource;
            const text = new TextDecoder().decode(await crypto.subtle.decrypt({ name: "AES-GCM", iv }, key, closed));
            (JSON.parse(text) as [string, string][]).forEach(([kept, value]) => write(kept, value));
            write(name, null);
        } catch {
            // Somebody else's.
        }
    }
}

addEventListener("beforeunload", (event) => {
    if (unstored.size > 0) {
        event.preventDefault(); // the browser asks
    }
});
