// The command prompt on a real node, operated with the keyboard.
import assert from "node:assert/strict";
import { test } from "node:test";

import { button, close, inspectLayouts, open, sees, signInAs, tabTo } from "./browser.mjs";
import { ask, nodes } from "./nodes.mjs";

const MARKUP = "<img src=x onerror=alert(1)>";
const input = (page) => page.locator(".command-line input:focus");

async function signIn(page, project, access) {
    await signInAs(page, "Project", (await ask("POST", "tokens", { project }, { access })).token, project);
}

async function openPrompt(name, path = "prompt") {
    await ask("POST", "projects", {}, { name });
    const page = await open(`${nodes()[0].url}/#/projects/${name}/${path}`);
    await signIn(page, name, "readwrite");
    return page;
}

async function enter(page, line) {
    await input(page).fill(line);
    await page.keyboard.press("Enter");
}

async function run(page, line) {
    const replies = page.getByRole("log").locator("pre");
    const count = await replies.count();
    await enter(page, line);
    return replies.nth(count).textContent();
}

test("replies are exact, and stay text", async () => {
    const page = await openPrompt("shop");
    await run(page, "SETRANGE large 200000 x");
    assert.match(await run(page, "GET large"), /not shown\.\)$/);
    assert.match(await run(page, "EVAL 'local t = {} for i = 1, 2000 do t[i] = i end return t' 0"), /1000\n.*not shown/);
    await page.reload();
    assert.match(await run(page, "INFO server"), /^# Server\n/);
    for (const value of ['""', String.raw`"\xff\x00\x0d\x0a\"\\"`, String.raw`"Zoë\xe2\x80\xae"`, `"${MARKUP}"`]) {
        assert.equal(await run(page, `SET 'it\\'s' ${value}`), "OK");
        assert.equal(await run(page, `GET "it's"`), value);
    }
    assert.equal(await page.locator("main img").count(), 0);
    assert.equal(await run(page, "INCRBY n 9223372036854775807"), "(integer) 9223372036854775807");
    assert.equal(await run(page, `EVAL "return {{'a', {}}, false}" 0`), '1) 1) "a"\n   2) (empty array)\n2) (nil)');
    assert.match(await run(page, 'GET "open'), /must be closed/);
    assert.match(await run(page, "MULTI"), /applies to a connection/);
    await input(page).fill("hg");
    await sees(page, "HGET, HGETALL");
    await input(page).fill("hset user:7");
    await sees(page, "HSET key field value");
    await inspectLayouts(page, "prompt");
    for (const [key, line] of [["Up", "MULTI"], ["Up", 'GET "open'], ["Down", "MULTI"], ["Down", "hset user:7"]]) {
        await page.keyboard.press(`Arrow${key}`);
        assert.equal(await input(page).inputValue(), line);
    }
    await enter(page, "BLPOP jobs 0");
    await sees(page, "Waiting…");
    await page.keyboard.press("Escape");
    await sees(page, "Stopped waiting");
    assert.equal(await run(page, "PING"), "PONG");
    await close(page);
});

test("FLUSHDB needs confirmation, and affects only the selected database", async () => {
    const page = await openPrompt("cache", "db/3/prompt");
    await ask("PUT", "key", { project: "cache", key: "k" }, { value: "kept" });
    await run(page, "SET k v");
    for (const line of [" flushdb async", '"FLUSH\\x44B"', "FLUSHALL", `EVAL "redis.call('flushdb')" 0`]) {
        await enter(page, line);
        await page.getByRole("dialog").waitFor();
        await page.keyboard.press("Enter"); // Pressing Enter twice must not confirm.
        assert.equal(await run(page, "DBSIZE"), "(integer) 1");
    }
    await enter(page, "FLUSHDB");
    await sees(page, "all keys in database 3 of cache");
    await tabTo(page, button(page, "Run the command"));
    await page.keyboard.press("Enter");
    await sees(page, "> FLUSHDBOK");
    assert.equal(await run(page, "DBSIZE"), "(integer) 0");
    assert.equal((await ask("GET", "key", { project: "cache", key: "k" })).value, "kept");
    await close(page);
});

test("the next user inherits neither permissions nor history", async () => {
    const page = await openPrompt("team");
    assert.equal(await run(page, "SET k v"), "OK");
    assert.match(await run(page, "CREDENTIAL LIST"), /NOPERM/);
    await button(page, "Sign out").click();
    await signIn(page, "team", "readonly");
    await input(page).press("ArrowUp");
    assert.equal(await input(page).inputValue(), "");
    assert.match(await run(page, "SET k other"), /NOPERM/);
    assert.equal(await run(page, "GET k"), '"v"');
    await close(page);
});
