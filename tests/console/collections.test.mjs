// Collections, databases and queues on a real node. IKV_PICTURES names a folder for screenshots.
import assert from "node:assert/strict";
import { test } from "node:test";

import { audit, button, close, open, PHONE, sees } from "./browser.mjs";
import { nodes } from "./nodes.mjs";

const [{ url }] = nodes();
const MARKUP = "<img src=x onerror=alert(1)>";

async function post(path, body) {
    const headers = { Authorization: "Bearer shop:any", "X-Invoke-KV": "1" };
    const response = await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) });
    const answer = /** @type {any} */ (await response.json());
    assert.ok(response.ok, JSON.stringify(answer));
    return answer.result;
}

const call = (...command) => post("/", command);
const choose = (page, key) => page.getByRole("treeitem").getByText(key, { exact: true }).click();

async function inspect(page, name) {
    if (process.env.IKV_PICTURES) {
        await page.screenshot({ path: `${process.env.IKV_PICTURES}/${name}.png` });
    }
    assert.deepEqual(await audit(page, name), []);
}

async function submit(page, name) {
    await button(page.getByRole("dialog"), name).click();
    await page.getByRole("dialog").waitFor({ state: "detached" });
}

test("members are paged and edited, and a concurrent change is never overwritten silently", async () => {
    await call("HSET", "user", "name", "Alice", "bio", MARKUP, { base64: "/w==" }, "binary field");
    await call("RPUSH", "log", ...Array.from({ length: 120 }, (_, i) => `line ${i}`));
    await call("ZADD", "scores", 0.1, "alice");
    await call("XADD", "events", "1-1", "order", "7", "state", "paid");
    await call("XGROUP", "CREATE", "events", "mailers", 0);
    await call("XREADGROUP", "GROUP", "mailers", "worker-1", "STREAMS", "events", ">");
    const page = await open(`${url}/#/projects/shop/key/user`);
    await sees(page, MARKUP);
    await sees(page, "sorted set");
    await button(page, "\\xff").click();
    await submit(page, "Remove");
    await button(page, "name").click();
    await page.getByLabel("Value").fill("Bob");
    await call("HSET", "user", "name", "Carol");
    await button(page, "Save").click();
    await sees(page, "Another client changed this key");
    await inspect(page, "hash");
    await submit(page, "Overwrite with my edit");
    assert.deepEqual(await call("HGETALL", "user"), ["bio", MARKUP, "name", "Bob"]);

    await choose(page, "log");
    await button(page, "Next").click();
    await button(page, "51").click();
    await submit(page, "Remove");
    await sees(page, "line 100");
    assert.deepEqual(await call("LRANGE", "log", 50, 51), ["line 50", "line 52"]);
    await inspect(page, "list");
    await button(page, "50").click();
    await call("LPOP", "log");
    await button(page, "Remove").click();
    await sees(page, "Nothing was changed");
    await submit(page, "Close");
    assert.equal(await call("LLEN", "log"), 118);

    await choose(page, "scores");
    await button(page, "Add member").click();
    await page.getByLabel("Member", { exact: true }).fill("bob");
    await page.getByLabel("Score", { exact: true }).fill("2.5");
    await submit(page, "Add");
    assert.equal(await call("ZSCORE", "scores", "bob"), "2.5");
    await choose(page, "events");
    await sees(page, "1-1 for worker-1 in mailers");
    await page.setViewportSize(PHONE);
    await inspect(page, "stream");
    await close(page);
});

test("a collection is reversed and searched, and edits then reach the right element", async () => {
    await call("ZADD", "board", ...Array.from({ length: 25_000 }, (_, i) => [i, `player:${i}`]).flat());
    await call("RPUSH", "tasks", "keep", "drop", "keep", "drop", "last");
    const page = await open(`${url}/#/projects/shop/key/board`);
    const search = page.getByLabel("Search this collection");
    const seesFirst = (text) => page.locator(".members tbody tr:first-child", { hasText: text }).waitFor();
    await button(page, "Next").click();
    await page.getByLabel("Order").selectOption("Highest score first");
    await seesFirst("player:24999");
    await inspect(page, "leaderboard");
    await button(page, "Next").click();
    await seesFirst("player:24949");
    await search.fill(":3777");
    await seesFirst("player:3777");
    await inspect(page, "member-search");
    await search.fill("nobody");
    await sees(page, "No member contains this text");

    await choose(page, "tasks");
    await seesFirst("keep");
    await page.getByLabel("Order").selectOption("Last to first");
    await search.fill("drop");
    await seesFirst("3drop");
    await button(page, "3").click();
    await submit(page, "Remove");
    await seesFirst("1drop");
    assert.deepEqual(await call("LRANGE", "tasks", 0, -1), ["keep", "drop", "keep", "last"]);
    await close(page);
});

test("every action stays in the selected database", async () => {
    await call("SET", "tags", "in database 0");
    const page = await open(`${url}/#/projects/shop`);
    await page.getByLabel("Database").selectOption("3");
    await sees(page, "No keys yet");
    await post("/api/v1/import?project=shop&db=3&format=lines", { key: "tags", type: "set", elements: ["red"] });
    await choose(page, "tags");
    await button(page, "Rename").click();
    await page.getByLabel("New name").fill("colors");
    await submit(page, "Rename");
    await page.getByRole("heading", { name: "colors" }).waitFor();
    await page.reload();
    await button(page, "red").waitFor();
    await button(page, "Delete keys").click();
    await page.getByRole("dialog").getByLabel("Keys").fill("*");
    await button(page, "Delete 1 key").click();
    await sees(page, "1 key deleted");
    assert.equal(await call("GET", "tags"), "in database 0");
    await close(page);
});

test("a queue shows its counts, and retries and deletes dead letters", async () => {
    const job = (id, state, error = "") => [id, '{"to":"a@example.com"}', state, Date.now() - 7_230_000, error ? 5 : 0, 5, 1000, 1, error];
    const dead = ["a", "b", "c"].flatMap((id) => job(`welcome:${id}`, "dead", `SMTP refused ${MARKUP}`));
    await call("QRESTORE", "kv:queue:emails", ...job("late", "due"), ...dead);
    const page = await open(`${url}/#/projects/shop/queues`);
    await page.getByRole("row", { name: "emails 1 0 0 3 2 h" }).waitFor();
    await inspect(page, "queues");
    await page.getByRole("link", { name: "emails" }).click();
    await sees(page, `SMTP refused ${MARKUP}`);
    await sees(page, "The oldest due job has waited for 2 h");
    await inspect(page, "queue");
    await button(page, "Retry welcome:b").click();
    await sees(page, "Dead letters: 2");
    await button(page, "Delete welcome:a").click();
    await submit(page, "Cancel");
    await button(page, "Delete welcome:c").click();
    await inspect(page, "dead-letter");
    await submit(page, "Delete");
    await sees(page, "Dead letters: 1");
    assert.equal(await call("QGET", "kv:queue:emails", "welcome:c"), null);
    await button(page, "Retry all").click();
    await sees(page, "Due: 3");
    await close(page);
});
