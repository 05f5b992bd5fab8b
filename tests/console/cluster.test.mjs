// The whole way of an administrator through the console, on three nodes with an address each.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, before, test } from "node:test";

import { audit, button, close, open, PHONE, sees, WIDE } from "./browser.mjs";
import { ask, kill, nodes, restart, revive, set, setAnywhere } from "./nodes.mjs";

const MARKUP = '<img src=x onerror="document.title=\'hit\'"><script>document.title="hit"</script>';

before(revive);
afterEach(revive);

/** @param {number} id of the node that serves the page */
function url(id, hash = "") {
    return `${nodes()[id - 1].url}/${hash}`;
}

test("the page goes on with another node when the one that served it dies", async () => {
    const page = await open(url(1));
    await sees(page, "The cluster is healthy");
    assert.equal(await page.getByText("up", { exact: true }).count(), 3);
    kill(1);
    await sees(page, "switched to another node");
    await sees(page, "2 of 3 nodes up");
    await page.locator("[data-node='1']").getByText(/^down/).waitFor();
    // What was never loaded before comes from there as well.
    await page.getByRole("link", { name: "Projects" }).click();
    await sees(page, "No projects yet");
    await page.getByRole("link", { name: "Cluster" }).click();
    restart(1);
    await sees(page, "The cluster is healthy");
    await close(page);
});

test("a project is made, gets a quota and tokens, and is deleted by its name", async () => {
    const page = await open(url(2, "#/projects"));
    await button(page, "New project").click();
    await page.getByLabel("Name", { exact: true }).fill("blog & <b>more</b>");
    await page.getByLabel("Quota").fill("1 MiB");
    await button(page, "Create").click();
    const token = await page.getByText(/^ikv_/).innerText();
    await button(page, "I have copied it").click();
    await sees(page, "No keys yet");
    await page.getByRole("link", { name: "Settings" }).click();
    await sees(page, "read and write");
    assert.equal(await page.getByText(token).count(), 0, "the token's text is shown again");

    await button(page, "New token").click();
    await page.getByRole("radio", { name: "Read only" }).check();
    await page.getByLabel("Token expires after").fill("7d");
    await button(page, "Create the token").click();
    await sees(page, "shown only once");
    await page.getByRole("listitem").filter({ hasText: "read only" }).getByRole("button").click();
    await button(page, "Revoke it now").click();
    await page.getByRole("listitem").filter({ hasText: "read only" }).waitFor({ state: "detached" });

    await page.getByLabel("Maximum size of keys and values").fill("2 MiB");
    await button(page, "Change the quota").click();
    await sees(page, "0 B of 2 MiB");

    await button(page, "Delete the project…").click();
    await page.getByLabel("Type the project's name").fill("blog");
    assert.ok(await button(page, "Delete the project").isDisabled());
    await page.getByLabel("Type the project's name").fill("blog & <b>more</b>");
    await button(page, "Delete the project").click();
    await sees(page, "No projects yet");
    await close(page);
});

test("keys are added, seen, edited, given an expiry, and deleted", async () => {
    await ask("POST", "projects", {}, { name: "keys" });
    const page = await open(url(1, "#/projects/keys/new"));
    await page.getByLabel("Key", { exact: true }).fill(`user:1:${MARKUP}`);
    await page.getByLabel("Value", { exact: true }).fill(JSON.stringify({ name: MARKUP, id: 7 }));
    await button(page, "Add").click();
    await sees(page, "onerror=");
    await sees(page, '"name"');
    assert.equal(await page.locator("main img, main script").count(), 0);
    assert.doesNotMatch(await page.title(), /^hit/);

    await button(page, "Edit").click();
    await page.getByLabel("Value", { exact: true }).fill('{"name": "mine"}');
    await button(page, "Save").click();
    await sees(page, '"mine"');

    await button(page, "Change the expiry").click();
    await page.getByLabel("Expires after").fill("4s");
    await button(page, "Set").click();
    await sees(page, /^in \d s/);
    await sees(page, "This key no longer exists");

    await set("keys", "short", "text");
    await page.getByRole("treeitem", { name: "short" }).click();
    await button(page, "Delete").click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete", exact: true }).click();
    await sees(page, "This key no longer exists");
    await page.getByRole("treeitem", { name: "short" }).waitFor({ state: "detached" });
    await close(page);
});

test("a save does not overwrite what somebody else wrote, unless told to", async () => {
    await ask("POST", "projects", {}, { name: "race" });
    await set("race", "k", "first");
    const page = await open(url(1, "#/projects/race/key/k"));
    await button(page, "Live").click();
    await button(page, "Edit").click();
    await page.getByLabel("Value", { exact: true }).fill("mine");
    await set("race", "k", "theirs");
    await button(page, "Save").click();
    await sees(page, "Another client changed this key");
    assert.equal((await ask("GET", "key", { project: "race", key: "k" })).value, "theirs");
    await button(page, "Overwrite with my edit").click();
    await page.getByRole("region", { name: "Value" }).getByText("mine").waitFor();
    await close(page);
});

test("changes appear as they happen, also after the node that told them died", async () => {
    await ask("POST", "projects", {}, { name: "live" });
    const page = await open(url(3, "#/projects/live"));
    await sees(page, "live");
    await page.getByRole("status").getByText("live").waitFor();
    await set("live", "a", "1");
    await page.getByRole("treeitem", { name: "a" }).waitFor();
    kill(3);
    await setAnywhere("live", "b", "22");
    await page.getByRole("treeitem", { name: "b" }).filter({ hasText: "2 B" }).waitFor();
    restart(3);
    await ask("DELETE", "key", { project: "live", key: "a" });
    await page.getByRole("treeitem", { name: "a" }).waitFor({ state: "detached" });
    await sees(page, "deleted");
    await close(page);
});

test("what changes while the list is read is in it, with its size also after a read that failed", async () => {
    await ask("POST", "projects", {}, { name: "racing" });
    await set("racing", "old", "1");
    const page = await open(url(1, "#/projects"));
    /** @type {(value?: unknown) => void} */
    let release = () => undefined;
    const released = new Promise((resolve) => (release = resolve));
    const listing = new EventTarget();
    let has_refused = false;
    await page.route(/\/keys\?/, async (route) => {
        const query = new URL(route.request().url()).searchParams;
        if (query.get("prefix") === "new" && !has_refused) {
            has_refused = true;
            return route.fulfill({ status: 503, json: { error: { code: "NOLEADER", message: "later" } } });
        }
        const response = await route.fetch();
        if ((await response.text()).includes('"old"')) {
            listing.dispatchEvent(new Event("held"));
            await released;
        }
        return route.fulfill({ response });
    });
    const held = once(listing, "held", { signal: AbortSignal.timeout(30_000) });
    await Promise.all([held, page.goto(url(1, "#/projects/racing"))]);
    await page.getByRole("status").getByText("live").waitFor();
    await ask("DELETE", "key", { project: "racing", key: "old" });
    await set("racing", "new", "22");
    await page.getByRole("link", { name: "new", exact: true }).waitFor();
    release();
    await page.getByRole("treeitem", { name: "new" }).filter({ hasText: "2 B" }).waitFor();
    assert.equal(await page.getByRole("treeitem").count(), 1);
    await page.unrouteAll({ behavior: "ignoreErrors" });
    await close(page);
});

test("no change is missed while every node in turn dies and comes back", async () => {
    await ask("POST", "projects", {}, { name: "turns" });
    const page = await open(url(1, "#/projects/turns"));
    await page.getByRole("status").getByText("live").waitFor();
    // As a program that follows has it: the browser connects again by itself, with Last-Event-ID.
    await page.evaluate(() => {
        const told = Object.assign(window, { told: new Set() }).told;
        const source = new EventSource("/api/v1/changes?project=turns");
        source.addEventListener("set", ({ data }) => told.add(JSON.parse(data).key));
        source.addEventListener("gone", async () => {
            let answer;
            do {
                answer = await fetch("/api/v1/keys?project=turns&limit=1000").catch(() => null);
            } while (!answer?.ok);
            (await answer.json()).entries.forEach(({ key }) => told.add(key));
        });
        return new Promise((resolve, reject) => {
            source.addEventListener("progress", resolve);
            source.addEventListener("error", () => reject(new Error("the watch did not start")));
        });
    });
    const keys = [];
    for (const id of [1, 2, 3]) {
        for (const moment of ["before", "without", "after"]) {
            for (let number = 0; number < 3; number++) {
                keys.push(`${id}-${moment}-${number}`);
                await setAnywhere("turns", keys.at(-1), "value");
            }
            if (moment === "before") {
                kill(id);
            } else if (moment === "without") {
                await revive();
            }
        }
    }
    for (const key of keys) {
        await page.getByRole("treeitem", { name: key }).filter({ hasText: "5 B" }).waitFor();
    }
    assert.equal(await page.getByRole("treeitem").count(), keys.length);
    await page.waitForFunction((count) => /** @type {any} */ (window).told.size === count, keys.length);
    await close(page);
});

for (const [theme, size] of /** @type {const} */ ([["light", PHONE], ["dark", WIDE]])) {
    test(`by keyboard alone to a key, ${theme} and ${size.width} pixels wide, and axe finds nothing`, async () => {
        await ask("POST", "projects", {}, { name: "all" });
        await set("all", `a:b:${MARKUP}`, JSON.stringify({ name: MARKUP }));
        const page = await open(url(2), { theme, size });
        await sees(page, "The cluster is healthy");
        const found = await audit(page, "the cluster");
        await page.getByRole("link", { name: "Projects" }).press("Enter");
        await page.getByLabel("Find a project").pressSequentially("all");
        await sees(page, "1 found");
        found.push(...(await audit(page, "projects")));
        await page.getByRole("listbox").press("Enter");
        await page.getByRole("treeitem", { name: "onerror" }).waitFor(); // folders with one folder open by themselves
        found.push(...(await audit(page, "keys")));
        await page.getByRole("tree").press("End");
        await page.keyboard.press("Enter");
        await sees(page, '"name"');
        found.push(...(await audit(page, "a key")));
        assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), 0);
        assert.deepEqual(found, []);
        await close(page);
    });
}

test("an export is imported again, and a broken file is refused", async () => {
    await ask("POST", "projects", {}, { name: "from" });
    await ask("POST", "projects", {}, { name: "to" });
    await set("from", "k:1", "one");
    await set("from", "k:2", MARKUP);
    const page = await open(url(1, "#/projects/from"));
    await button(page, "Export").click();
    const [download] = await Promise.all([
        page.waitForEvent("download"),
        page.getByRole("dialog").getByRole("button", { name: "Export", exact: true }).click(),
    ]);
    const path = join(tmpdir(), `ikv-console-${process.pid}.jsonl`);
    await download.saveAs(path);
    assert.match(readFileSync(path, "utf8"), /"invoke_kv_end":2/);

    await page.goto(url(1, "#/projects/to"));
    await button(page, "Import").click();
    const dump = "COPY keyv (key, value) FROM stdin;\n\\.\nCOPY leaf (key, value) FROM stdin;\nk\t1\n\\.\n";
    await page.getByLabel("File", { exact: true }).setInputFiles({ name: "dump.sql", mimeType: "text/plain", buffer: Buffer.from(dump) });
    await sees(page, "They include leaf.");
    await page.getByLabel("File", { exact: true }).setInputFiles(path);
    await sees(page, "2 keys, ");
    await sees(page, "The file is valid");
    await page.getByRole("dialog").getByRole("button", { name: "Import", exact: true }).click();
    await sees(page, "2 keys imported");
    await button(page, "Done").click();
    await sees(page, "k:");
    assert.equal((await ask("GET", "key", { project: "to", key: "k:2" })).value, MARKUP);

    // A file that exceeds the quota when merged can still replace the project's keys.
    await ask("POST", "projects", {}, { name: "full", quota_bytes: 1000 });
    await set("full", "old", "x".repeat(995));
    await page.goto(url(1, "#/projects/full"));
    await button(page, "Import").click();
    await page.getByLabel("File", { exact: true }).setInputFiles(path);
    await sees(page, "rows that would be refused: 2");
    await page.getByRole("dialog").getByRole("radio").last().check();
    await button(page, "Delete all keys, then import").click();
    await sees(page, "2 keys imported");
    await button(page, "Done").click();

    writeFileSync(path, '{"invoke_kv_lines":1}\n{"key":');
    await button(page, "Import").click();
    await page.getByLabel("File", { exact: true }).setInputFiles(path);
    await page.getByRole("dialog").getByRole("alert").waitFor();
    assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Import", exact: true }).isDisabled());
    rmSync(path);
    await close(page);
});

test("many keys are scrolled to the end, with a few of them on the page", async () => {
    const count = 12_000;
    await ask("POST", "projects", {}, { name: "many" });
    const entries = Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${String(at).padStart(6, "0")}`, at]));
    assert.equal((await ask("POST", "import", { project: "many", strategy: "merge" }, entries)).keys, count);
    const page = await open(url(1, "#/projects/many"));
    await page.getByRole("tree").focus();
    const last = page.getByRole("treeitem", { name: `k${String(count - 1).padStart(6, "0")}` });
    for (let pages = 0; pages < 600 && (await last.count()) === 0; pages++) {
        await page.keyboard.press("End");
        await page.waitForTimeout(50);
    }
    await last.waitFor();
    assert.ok((await page.getByRole("treeitem").count()) < 100);
    await page.getByLabel("Find keys").fill("k01199*");
    await page.getByRole("treeitem", { name: "k011989" }).waitFor({ state: "detached" });
    await page.getByRole("treeitem").nth(9).waitFor();
    assert.equal(await page.getByRole("treeitem").count(), 10);
    await close(page);
});
