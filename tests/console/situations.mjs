// What people open the console in, and what its first screen has to tell them: what fails, for whom, since
// when, why, and what to do now.
import { button, open, PHONE, sees, WIDE } from "./browser.mjs";
import { Mock } from "./mock.mjs";

/** Half past two in the night. */
export const NOW_MS = Date.UTC(2026, 0, 15, 2, 31, 20);
const KEY = "#/projects/shop/key/user%3A000001%3Avisits";

async function edit(page, mock) {
    await button(page, "Edit").click();
    await page.getByLabel("Value", { exact: true }).fill("mine");
    mock.set("shop", "user:000001:visits", Buffer.from("theirs"), null);
    await sees(page, "Another client changed this key");
}

async function end(page, mock) {
    await page.getByLabel("Secret").fill("admin secret");
    await button(page, "Sign in").click();
    await sees(page, "The cluster is healthy");
    mock.ended = true;
    await sees(page, "Your session has ended");
}

/** `answers`: texts on the first screen, one for each question; where nothing fails, what says so.
 * @typedef {{ answers: (string | RegExp)[], options?: any, hash?: string, theme?: string,
 *             size?: { width: number, height: number }, act?: (page: any, mock: Mock) => Promise<void> }} Situation
 * @type {Record<string, Situation>} */
export const SITUATIONS = {
    "all-well": { answers: ["The cluster is healthy", "verified", "Requests per second"] },
    "dead-node": {
        options: { trouble: "node" },
        answers: ["Node 2 is down", "every key is served", /1 min 35 s ago/, "connection refused", "systemctl start invoke-kv"],
    },
    "no-majority": {
        options: { trouble: "majority" },
        answers: ["All shards are unavailable", "All clients", /1 min 35 s ago/, "nodes 2 and 3 are down", "Start the nodes that are down"],
    },
    "full-disk": {
        options: { trouble: "disk" },
        answers: ["All shards are read-only", "All clients that write", /1 min 35 s ago/, "nodes 1 and 2 are low on disk space", "Free disk space"],
    },
    "no-backup": {
        options: { trouble: "backup" },
        answers: ["There is no backup yet", "every key is served", /1 min 35 s ago/, "access denied", "invoke-kv backup --check"],
    },
    "many-keys": { options: { keys: 200_000, flat: true }, hash: "#/projects/shop", answers: ["200,000", "user:", "flat-000000"] },
    conflict: {
        hash: KEY,
        act: edit,
        answers: ["Your edit is not saved", "review the new value", /detected at (\S+ )?\d\d:\d\d/, "Another client changed", "Overwrite with my edit"],
    },
    "signed-out": {
        options: { auth: "required" },
        act: end,
        answers: ["Your session has ended", "Applications are unaffected", /ended at (\S+ )?\d\d:\d\d/, "ten minutes after", "Sign in"],
    },
    phone: {
        options: { trouble: "majority" },
        size: PHONE,
        answers: ["All shards are unavailable", "All clients", /1 min 35 s ago/, "nodes 2 and 3 are down", "Start the nodes that are down"],
    },
    dark: {
        options: { trouble: "node" },
        theme: "dark",
        answers: ["Node 2 is down", "every key is served", /1 min 35 s ago/, "connection refused", "systemctl start invoke-kv"],
    },
};

/** Calls `work` with the page as it is in a situation.
 * @param {Situation} situation */
export async function within({ options = {}, hash = "", theme = "light", size = WIDE, act, answers }, work) {
    const mock = new Mock({ ...options, now_ms: NOW_MS });
    const url = await mock.start();
    try {
        const page = await open(`${url}/${hash}`, { theme, size, now_ms: NOW_MS });
        await act?.(page, mock);
        await sees(page, answers[0]);
        await work(page);
    } finally {
        mock.stop();
    }
}
