// The Usage tab on a real node.
import assert from "node:assert/strict";
import { test } from "node:test";

import { audit, button, close, inspectLayouts, open, sees, signInAs, tabTo } from "./browser.mjs";
import { ask, nodes } from "./nodes.mjs";

const [{ url }] = nodes();
const chart = (page, title) => page.locator("figure", { hasText: title });
const create = async (name) => (await ask("POST", "projects", {}, { name, token: { access: "readwrite" } })).token;

async function call(bearer, path) {
    return (await fetch(`${url}/${path}`, { headers: { Authorization: `Bearer ${bearer}` } })).text();
}

test("a token sees the exact totals of a known load, but cannot change the limits", async () => {
    const token = await create("shop");
    for (let at = 0; at < 30; at++) {
        await call(`shop:${token}`, at < 7 ? "incr/n" : "get/n");
    }
    const page = await open(`${url}/#/projects/shop/usage`);
    await signInAs(page, "Project", token, "shop");
    await sees(chart(page, "Reads"), /total 23$/);
    await sees(chart(page, "Writes"), /total 7$/);
    await sees(page, "Active");
    assert.equal(await button(page, "Change the limits…").count(), 0);
    await close(page);
});

test("the keyboard selects a range and a day", async () => {
    const token = await create("past");
    const { days } = await ask("GET", "project/usage", { name: "past" });
    days.forEach((day, at) => {
        const load = (at + 20) * (at % 7 < 2 ? 400 : 1000);
        Object.assign(day, { reads: load * 30, writes: at, bytes_received: load * 900, bytes_sent: load * 9000 });
        Object.assign(day, { script_cpu_us: load * 70, refused: at === 50 ? 1200 : 0, stored_bytes: at * 9e6 });
    });
    const page = await open(`${url}/#/projects/past/usage`);
    await page.route("**/project/usage?*", (route) => route.fulfill({ json: { days } }));
    await signInAs(page, "Project", token, "past");
    await tabTo(page, page.getByRole("slider"));
    await page.keyboard.press("ArrowLeft");
    await sees(page, `Showing ${days[60].date}`);
    await sees(page, "Writes 60");
    await inspectLayouts(page, "usage");
    await page.keyboard.press("Shift+Tab");
    await page.keyboard.press("ArrowRight");
    await sees(chart(page, "Writes"), "62-day total 1,891");
    await close(page);
});

test("the platform changes limits without undoing a concurrent suspension", async () => {
    const token = await create("plan");
    const page = await open(`${url}/#/projects/plan/usage`);
    await signInAs(page, "Named", process.env.IKV_PLATFORM, "invoke");
    const rate = page.getByLabel("Requests per second, per node");
    const edit = async () => {
        await tabTo(page, button(page, "Change the limits…"));
        await page.keyboard.press("Enter");
        await rate.waitFor();
    };
    await edit();
    await rate.fill("many");
    await sees(page, "Enter a whole number");
    assert.ok(await button(page, "Save").isDisabled());
    assert.deepEqual(await audit(page, "limits"), []);
    await ask("PATCH", "project/limits", { name: "plan" }, { state: "suspended" });
    await rate.fill("2500");
    await page.keyboard.press("Enter");
    await sees(page, "2,500");
    assert.match(await call(`plan:${token}`, "set/k/v"), /suspended/);

    await edit();
    await tabTo(page, page.getByRole("radio", { name: "Suspended" }));
    await page.keyboard.press("ArrowLeft");
    await rate.fill("");
    await page.keyboard.press("Enter");
    await sees(page.locator("dl"), "Read-only");
    const { state, requests_per_second } = await ask("GET", "project/limits", { name: "plan" });
    assert.deepEqual([state, requests_per_second], ["readonly", null]);
    await close(page);
});

test("one database becomes a cache after a confirmation, and a full cache shows no warning", async () => {
    const name = "cache";
    const token = await create(name);
    await ask("PATCH", "project", { name }, { quota_bytes: 20_000 });
    const page = await open(`${url}/#/projects/cache/usage`);
    await signInAs(page, "Named", process.env.IKV_PLATFORM, "invoke");
    await button(page, "Change an eviction policy…").click();
    const [database, policy] = ["Database", "Policy"].map((label) => page.getByRole("combobox", { name: label }));
    assert.ok(await policy.isDisabled());
    for (const db of ["1", "0"]) {
        await database.selectOption(db);
        await policy.selectOption("allkeys-lru");
        await sees(page, `Keys of database ${db} will be deleted`);
        assert.ok(await button(page, "Save").isDisabled());
        await page.getByLabel(`Database ${db} is a cache`).check();
    }
    await inspectLayouts(page, "eviction-policy");
    await ask("PATCH", "project/limits", { name }, { maxmemory_policy: "5=volatile-lru" });
    await button(page, "Save").click();
    await sees(page, "Database 0: allkeys-lru");
    assert.equal((await ask("GET", "project/limits", { name })).maxmemory_policy, "0=allkeys-lru,5=volatile-lru");

    for (let at = 0; at < 100; at++) {
        assert.match(await call(`cache:${token}`, `set/k${at}/${"v".repeat(500)}`), /OK/);
    }
    await page.reload();
    await sees(chart(page, "Evicted keys"), /total [1-9]\d*$/);
    const meter = page.getByRole("meter", { name: "Stored" });
    assert.ok(Number(await meter.getAttribute("aria-valuenow")) > 85);
    assert.equal(await page.locator(".bar.warning, .bar.critical").count(), 0);
    await inspectLayouts(page, "full-cache");
    await close(page);
});

test("the import dialog and the list of changes report evictions", async () => {
    const page = await open(`${url}/#/projects/cache/keys`);
    await signInAs(page, "Named", process.env.IKV_PLATFORM, "invoke");
    await page.getByRole("button", { name: /^Import/ }).first().click();
    const choose = (db) => page.getByLabel("File", { exact: true }).setInputFiles({
        name: `${db}.jsonl`,
        mimeType: "application/x-ndjson",
        buffer: Buffer.from(`{"invoke_kv_lines":1}\n${JSON.stringify({ key: "large", db, value: "v".repeat(2000) })}\n{"invoke_kv_end":1}\n`),
    });
    const dialog = page.getByRole("dialog");
    await choose(0);
    await sees(dialog, "imported keys may be among them");
    assert.ok(await button(dialog, "Import").isDisabled());
    await choose(1);
    await sees(dialog, "will be evicted from other databases");
    await button(dialog, "Import").click();
    await sees(dialog, "1 key imported");
    await sees(dialog, "The import takes space");
    await button(dialog, "Done").click();
    await page.locator(".changes .kind.evicted").first().waitFor();
    await close(page);
});
