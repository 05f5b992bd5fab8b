// The cluster that tests/integration/http/test_console.py runs, for other clients than the browser.
// IKV_CLUSTER names a file with [{id, port, pid, url}, ...]; a file `restart-ID` beside it asks for a node
// to be started again.
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

const FILE = process.env.IKV_CLUSTER ?? "";

/** @returns {{ id: number, port: number, pid: number, url: string }[]} */
export function nodes() {
    return JSON.parse(readFileSync(FILE, "utf8"));
}

const killed = new Set();

export function kill(id) {
    process.kill(nodes()[id - 1].pid, "SIGKILL");
    killed.add(id);
}

export function restart(id) {
    writeFileSync(join(dirname(FILE), `restart-${id}`), "");
    killed.delete(id);
}

async function answers({ url }) {
    const response = await fetch(`${url}/readyz`).catch(() => null);
    const session = /** @type {any} */ (await fetch(`${url}/api/v1/session`).then((answer) => answer.json()).catch(() => null));
    return response?.ok === true && session?.nodes?.length === nodes().length;
}

/** Until all nodes are up: what a failed test killed must not fail the next one. And until each has heard where
 * the others serve the console: a page may go on only to those that its node knew when it served it. */
export async function revive() {
    killed.forEach(restart);
    for (let tries = 0; tries < 300; tries++) {
        if ((await Promise.all(nodes().map(answers))).every(Boolean)) {
            return;
        }
        await new Promise((resolve) => setTimeout(resolve, 200));
    }
    throw new Error("not all nodes are ready after a minute");
}

export const ADMIN = process.env.IKV_ADMIN ?? "";

/** Asks a node, as a script would.
 * @param {any} body */
function request(id, method, path, query, body) {
    return fetch(`${nodes()[id - 1].url}/api/v1/${path}?${new URLSearchParams(query)}`, {
        method,
        headers: {
            "X-Invoke-KV": "1",
            "Content-Type": "application/json",
            ...(ADMIN ? { Authorization: `Basic ${Buffer.from(`admin:${ADMIN}`).toString("base64")}` } : {}),
        },
        body: body === undefined ? undefined : JSON.stringify(body),
    });
}

/** Asks node 2, or the only node; the answer, or its error.
 * @param {any} [body] */
export async function ask(method, path, query = {}, body) {
    const response = await request(Math.min(2, nodes().length), method, path, query, body);
    return response.status === 204 ? null : response.json();
}

export function set(project, key, value) {
    return ask("PUT", "key", { project, key }, { value });
}

/** Through whichever node answers, until it is done. */
export async function setAnywhere(project, key, value) {
    for (let tries = 0; tries < 300; tries++) {
        const response = await request((tries % 3) + 1, "PUT", "key", { project, key }, { value }).catch(() => null);
        if (response?.ok) {
            return;
        }
        await new Promise((resolve) => setTimeout(resolve, 100));
    }
    throw new Error(`${key} could not be set`);
}
