/** Keeps unsaved drafts in the browser tab across navigation, reloads and session expiry. When a session expires,
 * the drafts are encrypted, and only a sign-in with the same secret can decrypt them. */
import { useCallback, useMemo, useState } from "preact/hooks";

import { fromBase64, toBase64 } from "../api/bytes";

const PREFIX = "invoke-kv-typed ";
const SEALED = "invoke-kv-sealed ";
const SEAL = "invoke-kv-seal";
const SALT = "invoke-kv-salt";
const ROUNDS = 200_000;
const NONCE_BYTES = 12;
/** Drafts that exceed the browser's storage quota. They are lost on a reload. */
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

/** Like useState(), but the value persists under this name. It is initially null. */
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

/** Deletes the drafts on sign-out, so that the next user cannot read them. */
export function dropKept(): void {
    namesOf(PREFIX).forEach((name) => write(name, null));
    write(SEAL, null);
}

/* --- encryption -------------------------------------------------------------------------------------------- */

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

/** Encrypts the drafts when a session ends. Drafts that were made without a sign-in have no key, and are deleted. */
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

/** Decrypts the drafts of the user who signs in. The drafts of other users stay encrypted. */
export async function unsealKept(user: string, secret: string): Promise<void> {
    if (!isSecureContext) {
        return; // Nodes do not accept a sign-in from an insecure context.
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
            // The draft belongs to another user.
        }
    }
}

addEventListener("beforeunload", (event) => {
    if (unstored.size > 0) {
        event.preventDefault(); // The browser asks the user to confirm.
    }
});
