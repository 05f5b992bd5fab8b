// The console under a path of nginx.
import assert from "node:assert/strict";
import { test } from "node:test";

import { button, close, open } from "./browser.mjs";
import { ADMIN } from "./nodes.mjs";

test("a write with the REST settings of a new project appears live", async () => {
    const page = await open(process.env.IKV_PROXY ?? "");
    await page.getByRole("radio", { name: "Admin" }).check();
    await page.getByLabel("Secret", { exact: true }).fill(ADMIN);
    await button(page, "Sign in").click();
    await page.getByRole("link", { name: "Projects" }).click();
    await button(page, "New project").first().click();
    await page.getByLabel("Name", { exact: true }).fill("shop");
    await page.keyboard.press("Enter");
    await page.getByText("Settings for @upstash/redis").click();
    const setting = async (name) => (await page.getByText(`${name}=`).innerText()).split('"')[1];
    const url = await setting("UPSTASH_REDIS_REST_URL");
    const headers = { Authorization: `Bearer ${await setting("UPSTASH_REDIS_REST_TOKEN")}` };
    assert.equal(url, process.env.IKV_PROXY);
    await page.keyboard.press("Escape");
    await page.getByRole("status").getByText("live").waitFor();
    assert.deepEqual(await (await fetch(`${url}/set/later/1`, { headers })).json(), { result: "OK" });
    await page.getByRole("treeitem", { name: "later" }).waitFor();
    await close(page);
});
