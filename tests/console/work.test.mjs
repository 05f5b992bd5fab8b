// Work that goes on: the keyboard stays where it was, what was typed stays its owner's, and a node that does
// not answer is said.
import assert from "node:assert/strict";
import { test } from "node:test";

import { button, close, open, sees } from "./browser.mjs";
import { withMock } from "./mock.mjs";

const VISITS = "#/projects/shop/key/user%3A000001%3Avisits";

/** Waits until this has the focus, then presses a key there. */
async function press(page, locator, key) {
    await locator.and(page.locator(":focus")).waitFor();
    await page.keyboard.press(key);
}

test("the keyboard goes on where it was after each action", async () => {
    await withMock({}, async (url) => {
        const page = await open(`${url}/${VISITS}`);
        const value = page.getByLabel("Value", { exact: true });
        await button(page, "Edit").focus();
        await press(page, button(page, "Edit"), "Enter");
        await press(page, value, "Control+A");
        await page.keyboard.type("typed");
        await page.keyboard.press("Tab");
        await press(page, button(page, "Save"), "Enter");
        await press(page, button(page, "Edit"), "Enter");
        await press(page, value, "Tab");
        await press(page, button(page, "Cancel"), "Enter"); // nothing to save
        await button(page, "Edit").and(page.locator(":focus")).waitFor();

        await button(page, "Change the expiry").focus();
        await page.keyboard.press("Enter");
        const expiry = page.getByLabel("Expires after");
        await press(page, expiry, "1");
        await page.keyboard.press("h");
        await page.keyboard.press("Enter");
        await press(page, button(page, "Change the expiry"), "Tab");

        await button(page, "Delete").focus();
        await page.keyboard.press("Enter");
        const dialog = page.getByRole("dialog");
        await dialog.getByRole("button", { name: "Delete" }).focus();
        await page.keyboard.press("Enter");
        await press(page, page.getByRole("link", { name: "Back to the list" }), "Enter");
        await page.getByRole("tree").and(page.locator(":focus")).waitFor();

        await page.getByRole("link", { name: "Add key" }).press("Enter");
        await press(page, page.getByLabel("Key", { exact: true }), "k");
        await close(page);
    });
});

async function signIn(page, kind) {
    await page.getByRole("radio", { name: kind }).check();
    await page.getByLabel("Secret").fill(`${kind.toLowerCase()} secret`);
    await button(page, "Sign in").click();
}

test("what was typed before a session ran out is there for who typed it, and nobody else", async () => {
    await withMock({ auth: "required" }, async (url, mock) => {
        const page = await open(`${url}/${VISITS}`);
        const stored = () => page.evaluate(() => JSON.stringify(sessionStorage));
        await signIn(page, "Admin");
        await button(page, "Edit").click();
        await page.getByLabel("Value", { exact: true }).fill("my own words");
        assert.match(await stored(), /my own words/);
        mock.ended = true;
        await sees(page, "Your unsaved changes are kept");
        assert.doesNotMatch(await stored(), /my own words/);

        await signIn(page, "Service");
        await button(page, "Edit").waitFor();
        assert.doesNotMatch(await stored(), /my own words/);
        await button(page, "Sign out").click();
        await signIn(page, "Admin");
        assert.equal(await page.getByLabel("Value", { exact: true }).inputValue(), "my own words");
        await close(page);
    });
});

test("a node that does not answer is said after seconds, and when it does again", async () => {
    await withMock({}, async (url, mock) => {
        const page = await open(`${url}/${VISITS}`);
        await button(page, "Edit").click();
        await page.getByLabel("Value", { exact: true }).fill("mine");
        mock.hangs = true;
        await button(page, "Save").click();
        await sees(page, "is slow to respond");
        mock.hangs = false;
        mock.server.closeAllConnections();
        await page.getByText("is slow to respond").waitFor({ state: "detached" });
        await close(page);
    });
});

test("folders come first, and stay open when the keys are read again", async () => {
    await withMock({ keys: 30_000, flat: true }, async (url, mock) => {
        mock.set("shop", "zoo:lion", Buffer.from("1"), null);
        const page = await open(`${url}/#/projects/shop`);
        await page.getByRole("treeitem", { name: "zoo:" }).click();
        await page.getByRole("treeitem", { name: "lion" }).waitFor();
        const rows = await page.getByRole("treeitem").allInnerTexts();
        assert.deepEqual(rows.slice(0, 4).map((row) => row.split("\n")[0]), ["user:", "zoo:", "lion", "flat-000000"]);
        mock.set("shop", "zoo:zebra", Buffer.from("1"), null);
        await page.getByRole("treeitem", { name: "zebra" }).waitFor();
        await button(page, "Reload the keys").click();
        await page.getByRole("treeitem", { name: "lion" }).waitFor();
        assert.equal(await page.getByRole("treeitem").nth(3).innerText().then((row) => row.split("\n")[0]), "zebra");
        await close(page);
    });
});

test("what makes a project slow stands in one place, as text", async () => {
    await withMock({}, async (url) => {
        const page = await open(`${url}/#/projects/shop/load`);
        await sees(page, "user:1:<b>cart</b>");
        await sees(page, /1 min ago, by checkout through node 2/);
        await sees(page, "41 ms");
        await sees(page, "95% (800 hits, 37 misses)");
        await page.getByRole("row", { name: "<b>user</b>: 10,000 1000 KiB 50%" }).waitFor();
        await button(page, "Scan more keys").click();
        await page.getByRole("row", { name: "<b>user</b>: 12,000 1.2 MiB 50%" }).waitFor();
        assert.equal(await page.getByText("Other keys").count(), 0);
        await page.getByRole("link", { name: "user:000001:visits" }).click();
        await button(page, "Edit").waitFor();
        await close(page);
    });
});

test("a moment of the past is chosen by the keyboard", async () => {
    await withMock({ trouble: "node" }, async (url) => {
        const page = await open(url);
        await sees(page, /node 2 went down/);
        const moment = page.getByRole("slider", { name: "Point in time" });
        await moment.focus();
        await page.keyboard.press("Home");
        assert.match((await moment.getAttribute("aria-valuetext")) ?? "", /^(\S+ )?\d\d:\d\d/); // of yesterday: with its date
        await page.getByText("node 2 went down").waitFor({ state: "detached" });
        await page.getByRole("radio", { name: "week" }).check();
        await sees(page, /node 2 went down/);
        await close(page);
    });
});
