// Pages of made-up clusters: their look for axe in both themes and widths, and states that are hard to
// bring about with real nodes.
import assert from "node:assert/strict";
import { test } from "node:test";

import { button, audit, close, open, PHONE, sees, WIDE } from "./browser.mjs";
import { Mock, withMock } from "./mock.mjs";

const PAGES = [
    ["the cluster", "#/", "The cluster is healthy"],
    ["projects", "#/projects", "project-000001"],
    ["keys", "#/projects/shop", "user:"],
    ["a key", "#/projects/shop/key/user%3A000001%3Aprofile", "User 501"],
    ["a new key", "#/projects/shop/new", "Colons group keys"],
    ["load", "#/projects/shop/load", "Scanned all 2,000 keys"],
    ["settings", "#/projects/shop/settings", "New token"],
];

for (const theme of ["light", "dark"]) {
    for (const [width, size] of Object.entries({ wide: WIDE, phone: PHONE })) {
        test(`axe finds nothing, ${theme} and ${width}`, async () => {
            const found = [];
            await withMock({}, async (url) => {
                const page = await open(url, { theme, size });
                for (const [name, hash, text] of PAGES) {
                    await page.goto(`${url}/${hash}`);
                    await sees(page, text);
                    found.push(...(await audit(page, name)));
                    const overflow = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
                    assert.equal(overflow, 0, `${name} is wider than the screen`);
                }
                await close(page);
            });
            await withMock({ trouble: "node" }, async (url) => {
                const page = await open(url, { theme, size });
                await sees(page, "systemctl start invoke-kv");
                found.push(...(await audit(page, "a cluster with problems")));
                await close(page);
            });
            await withMock({ auth: "required" }, async (url) => {
                const page = await open(url, { theme, size });
                await sees(page, "The secret stored in admin_token_file");
                found.push(...(await audit(page, "the sign-in")));
                await close(page);
            });
            assert.deepEqual(found, []);
        });
    }
}

test("the worst problem is the headline, on every page and in the tab", async () => {
    await withMock({ trouble: "majority" }, async (url) => {
        const page = await open(url, { size: PHONE });
        await page.getByRole("heading", { name: "All shards are unavailable: quorum lost, nodes 2 and 3 are down (connection refused)" }).waitFor();
        await sees(page, /1 min 35 s ago/);
        await sees(page, "Start the nodes that are down");
        assert.ok(((await page.getByRole("heading", { name: "Node 1" }).boundingBox())?.y ?? Infinity) < PHONE.height);
        await page.goto(`${url}/#/projects`);
        await page.getByRole("img", { name: "needs attention" }).waitFor();
        assert.match((await page.locator("link[rel=icon]").getAttribute("href")) ?? "", /^data:image/);
        await close(page);
    });
    await withMock({ trouble: "node" }, async (url) => {
        const page = await open(url);
        await page.getByRole("heading", { name: "Node 2 is down: connection refused" }).waitFor();
        await sees(page, "every key is served");
        await sees(page, "2 of 3 nodes up");
        await close(page);
    });
});

test("node cards show the same states as the command line", async () => {
    for (const [trouble, state] of [["disk", "not ready"], ["hung", "unresponsive for 1 min 35 s"], ["node", "down for 1 min 35 s"]]) {
        await withMock({ trouble }, async (url) => {
            const page = await open(url);
            assert.equal(await page.locator("[data-node='2'] .state").textContent(), state);
            assert.equal(await page.locator("[data-node='3'] .state").textContent(), "up");
            await close(page);
        });
    }
});

test("with replicas a shard that a node lacks, or that moves to it, is no fault", async () => {
    await withMock({ nodes: 5, shards: 4, replicas: 3 }, async (url) => {
        const page = await open(url);
        await sees(page, "holds 2 of 4 shards, leads 1");
        await page.getByText("each has a leader, and its replicas are in sync; 1 moving").click();
        const row = (shard) => page.locator("table.shards tbody tr").nth(shard).locator(".replica").allTextContents();
        assert.deepEqual(await row(0), ["leader", "in sync", "in sync", "learner, in sync", "learner, in sync"]);
        assert.deepEqual(await row(1), ["–", "leader", "in sync", "in sync", "moving here"]);
        await close(page);
    });
});

test("of a thousand shards a few are shown, also when all need a look", async () => {
    for (const [trouble, first] of [["none", "999"], ["node", "0"]]) {
        await withMock({ shards: 1000, trouble }, async (url) => {
            const page = await open(url);
            await sees(page, "1,000 shards with");
            const heads = await page.locator("table.shards tbody th").allTextContents();
            assert.deepEqual([heads.length, heads[0]], [16, first]);
            await close(page);
        });
    }
});

test("without a node the page says so, keeps what it knew, and goes on by itself", async () => {
    const mock = new Mock();
    const url = await mock.start();
    const page = await open(url);
    await sees(page, "The cluster is healthy");
    mock.stop();
    await sees(page, "Cannot reach the cluster");
    await sees(page, "10.0.0.3:7101");
    const again = new Mock();
    await again.start(Number(new URL(url).port));
    await sees(page, "The cluster is healthy");
    again.stop();
    await close(page);
});

test("100,000 projects: found by a part of the name, and scrolled to the end", async () => {
    await withMock({ projects: 100_000, keys: 0 }, async (url) => {
        const page = await open(`${url}/#/projects`);
        await sees(page, "100,001");
        await page.getByRole("listbox").focus();
        for (let pages = 0; pages < 4; pages++) {
            const last = page.getByText(`project-${String((pages + 1) * 200 - 1).padStart(6, "0")}`);
            // What is loaded has an end, too: more may arrive after the key was pressed.
            for (let tries = 0; tries < 60 && !(await last.isVisible()); tries++) {
                await page.keyboard.press("End");
                await page.waitForTimeout(500);
            }
            await last.waitFor();
        }
        assert.ok((await page.getByRole("option").count()) < 100);
        await page.getByLabel("Find a project").fill("CT-09999");
        await sees(page, "10 found");
        await page.getByText("project-099995").click();
        await sees(page, "No keys yet");
        await close(page);
    });
});

test("the keyboard alone opens folders and a key", async () => {
    await withMock({}, async (url) => {
        const page = await open(`${url}/#/projects/shop`);
        await sees(page, "000001:");
        await page.getByRole("tree").focus();
        for (const key of ["ArrowDown", "ArrowDown", "ArrowRight"]) {
            await page.keyboard.press(key);
        }
        await page.getByRole("treeitem", { name: "profile" }).waitFor();
        for (const key of ["ArrowRight", "ArrowDown", "Enter"]) {
            await page.keyboard.press(key);
        }
        await sees(page, "User 501");
        assert.match(page.url(), /user%3A000001%3Aprofile$/);
        await page.keyboard.press("ArrowLeft");
        await page.keyboard.press("ArrowLeft");
        await page.getByRole("treeitem", { name: "profile" }).waitFor({ state: "detached" });
        await close(page);
    });
});

test("a link to a key opens the folders that it lies in", async () => {
    await withMock({}, async (url) => {
        const page = await open(`${url}/#/projects/shop`);
        await sees(page, "000001:");
        await page.goto(`${url}/#/projects/shop/key/user%3A000001%3Aprofile`);
        await page.getByRole("treeitem", { name: "profile", selected: true }).waitFor();
        await close(page);
    });
});

test("numbers keep their digits, and what looks like markup stays text", async () => {
    await withMock({}, async (url, mock) => {
        mock.set("shop", "big", Buffer.from('{"id": 12345678901234567890, "<b>x</b>": "\\u003cb>"}'), null);
        mock.set("shop", "bytes", Buffer.from([0, 255, 65]), null);
        mock.set("shop", "turned\u202egnp", Buffer.from("x"), null);
        const page = await open(`${url}/#/projects/shop/key/big`);
        await sees(page, "12345678901234567890");
        await sees(page, '"<b>x</b>"');
        await sees(page, "turned\\u202egnp");
        await page.getByText("bytes", { exact: true }).click();
        await sees(page, "00 ff 41");
        assert.equal(await page.locator("main b").count(), 0);
        await close(page);
    });
});

test("what changed while the page did not listen is there when it does again", async () => {
    await withMock({}, async (url, mock) => {
        const page = await open(`${url}/#/projects/shop/key/user%3A000001%3Avisits`);
        await sees(page, "Download");
        await button(page, "Live").click();
        while (mock.listeners.size > 0) {
            await page.waitForTimeout(50);
        }
        mock.set("shop", "user:000001:visits", Buffer.from("theirs"), null);
        mock.set("shop", "added", Buffer.from("1"), null);
        await button(page, "Live").click();
        await sees(page, "theirs");
        await page.getByRole("tree").press("End");
        await page.getByRole("treeitem", { name: "added" }).waitFor();
        await close(page);
    });
});

const VISITS = "#/projects/shop/key/user%3A000001%3Avisits";

test("what is typed for a key stays until it is saved or thrown away", async () => {
    await withMock({}, async (url, mock) => {
        const page = await open(`${url}/${VISITS}`);
        const typed = async () => assert.equal(await page.getByLabel("Value", { exact: true }).inputValue(), "mine");
        await button(page, "Edit").click();
        await page.getByLabel("Value", { exact: true }).fill("mine");
        await page.goto(`${url}/#/projects/shop/key/user%3A000001%3Aprofile`);
        await sees(page, "User 501");
        await page.goBack();
        await typed();
        await page.reload();
        await typed();

        mock.set("shop", "user:000001:visits", Buffer.from("theirs"), null);
        await sees(page, "Another client changed this key");
        assert.equal(await button(page, "Save").count(), 0);
        await button(page, "Show the current value").click();
        await sees(page, "theirs");
        await button(page, "Continue editing").click();
        await typed();
        await button(page, "Overwrite with my edit").click();
        await button(page, "Edit").click();
        await typed();

        await page.getByLabel("Value", { exact: true }).fill("a third one");
        await button(page, "Cancel").click();
        await button(page, "Discard changes").click();
        await button(page, "Edit").click();
        await typed();
        assert.equal(String(mock.projects.get("shop").keys.get("user:000001:visits").value), "mine");
        await close(page);
    });
});

test("a new key that was begun is there after a reload", async () => {
    await withMock({}, async (url) => {
        const page = await open(`${url}/#/projects/shop/new`);
        await page.getByLabel("Key", { exact: true }).fill("begun");
        await page.getByLabel("Value", { exact: true }).fill("half of it");
        await page.reload();
        await button(page, "Add").click();
        await page.waitForURL(/key\/begun$/);
        await sees(page, "half of it");
        await close(page);
    });
});

test("a key that is gone can be written anew with what was typed for it", async () => {
    await withMock({}, async (url, mock) => {
        const page = await open(`${url}/${VISITS}`);
        await button(page, "Edit").click();
        await page.getByLabel("Value", { exact: true }).fill("mine");
        mock.projects.get("shop").keys.delete("user:000001:visits");
        await page.reload();
        await sees(page, "This key no longer exists");
        await button(page, "Save").click();
        await button(page, "Edit").waitFor();
        assert.equal(String(mock.projects.get("shop").keys.get("user:000001:visits").value), "mine");
        await close(page);
    });
});

test("lines keep their ends when a value is changed", async () => {
    /** @type {[string, (text: string) => string, string][]} */
    const cases = [
        ["GET / HTTP/1.1\r\nHost: x\r\n\r\n", (text) => `x${text}`, "xGET / HTTP/1.1\r\nHost: x\r\n\r\n"],
        ["a\r\nb\nc\rd", (text) => text.replace("c", "c\nnew"), "a\r\nb\nc\rnew\nd"],
        ["a\r\nb\r\n", (text) => `${text}c\n`, "a\r\nb\r\nc\r\n"],
        ["a\r\nb\r\nc", () => "c", "c"],
        ["a\nb", (text) => `${text}\n`, "a\nb\n"],
    ];
    await withMock({}, async (url, mock) => {
        for (const [at, [before, change, after]] of cases.entries()) {
            mock.set("shop", `lines${at}`, Buffer.from(before), null);
            const page = await open(`${url}/#/projects/shop/key/lines${at}`);
            await button(page, "Edit").click();
            const field = page.getByLabel("Value", { exact: true });
            assert.ok(await button(page, "Save").isDisabled());
            await field.fill(change(await field.inputValue()));
            await button(page, "Save").click();
            await button(page, "Edit").waitFor();
            assert.equal(String(mock.projects.get("shop").keys.get(`lines${at}`).value), after);
            await close(page);
        }
    });
});

test("keys are found as they are typed", async () => {
    await withMock({}, async (url, mock) => {
        for (const key of ["cart[7]", "cart7", "hash?x", "hashex", "two  spaces ", "k".repeat(60_000)]) {
            mock.set("shop", key, Buffer.from("1"), null);
        }
        const page = await open(`${url}/#/projects/shop`);
        const names = async (typed, expected) => {
            await page.getByLabel("Find keys").fill(typed);
            await page.getByRole("treeitem").nth(1).waitFor({ state: "detached" });
            await page.getByRole("treeitem", { name: expected }).waitFor();
        };
        await names("cart[7]", "cart[7]");
        await names("h?x", "hash?x");
        await names("*sh?x", "hash?x");
        await names("two", "two␣␣spaces␣");
        await names("kkkk", "k");
        await page.getByRole("treeitem").click();
        await button(page, "Edit").waitFor();
        assert.ok(((await page.locator(".key-head").boundingBox())?.height ?? Infinity) < 250);
        await close(page);
    });
});

test("an outage that is over is over on the page", async () => {
    await withMock({}, async (url, mock) => {
        mock.leaderless = true;
        const page = await open(`${url}/${VISITS}`);
        await sees(page, "A shard has no leader");
        mock.leaderless = false;
        await page.getByText("no leader").first().waitFor({ state: "detached" });
        await button(page, "Edit").waitFor();
        await sees(page, "000001:");
        await close(page);
    });
});

test("a key is duplicated into another project, and renamed, but never over one that is there", async () => {
    await withMock({}, async (url, mock) => {
        const here = mock.projects.get("shop").keys;
        mock.set("shop", "bytes", Buffer.from([0, 255, 65]), 3_600_000);
        const page = await open(`${url}/#/projects/shop/key/bytes`);
        await button(page, "Duplicate").click();
        await page.getByRole("textbox", { name: "Project" }).fill("project-000001");
        await page.getByRole("dialog").getByRole("button", { name: "Duplicate" }).click();
        await page.waitForURL(/project-000001\/key\/bytes$/);
        const copied = mock.projects.get("project-000001").keys.get("bytes");
        assert.deepEqual([...copied.value], [0, 255, 65]);
        assert.ok(copied.expires > Date.now());

        await page.goto(`${url}/#/projects/shop/key/bytes`);
        await button(page, "Rename").click();
        await page.getByLabel("New name").fill("user:000001:visits");
        await page.getByRole("dialog").getByRole("button", { name: "Rename" }).click();
        await sees(page, "A key with this name already exists");
        await page.getByLabel("New name").fill("user:000001:renamed");
        await page.getByRole("dialog").getByRole("button", { name: "Rename" }).click();
        await page.waitForURL(/renamed$/);
        assert.ok(here.has("user:000001:renamed") && !here.has("bytes"));
        await close(page);
    });
});

test("the beginning of a large value can be looked at", async () => {
    await withMock({}, async (url, mock) => {
        mock.set("shop", "large", Buffer.from("begin " + "ä".repeat(2 ** 20)), null);
        const page = await open(`${url}/#/projects/shop/key/large`);
        await sees(page, "The first 64 KiB of 2 MiB");
        await sees(page, "begin ää");
        await button(page, "Show more").click();
        await sees(page, "The first 512 KiB of 2 MiB");
        await close(page);
    });
});

test("a folder is deleted after it was counted", async () => {
    await withMock({}, async (url, mock) => {
        const page = await open(`${url}/#/projects/shop`);
        await page.getByRole("treeitem", { name: "000001:" }).click();
        await button(page, "Delete keys").click();
        const dialog = page.getByRole("dialog");
        assert.equal(await dialog.getByLabel("Keys").inputValue(), "user:000001:*");
        await dialog.getByRole("button", { name: "Delete 4 keys" }).click();
        await sees(page, "4 keys deleted");
        await dialog.getByRole("button", { name: "Done" }).click();
        await page.getByRole("treeitem", { name: "000001:" }).waitFor({ state: "detached" });
        assert.equal(mock.projects.get("shop").keys.size, 1996);
        await button(page, "Delete keys").click();
        await dialog.getByLabel("Keys").fill("visits");
        await dialog.getByRole("button", { name: "Delete 499 keys" }).click();
        await sees(page, "499 keys deleted");
        await close(page);
    });
});
