// Events that arrive at an inconvenient moment. On a real cluster, these orders occur only by chance.
import assert from "node:assert/strict";
import { test } from "node:test";

import { button, close, open, sees } from "./browser.mjs";
import { withMock } from "./mock.mjs";

test("a navigation directly after the first render is followed", async () => {
    await withMock({}, async (url) => {
        const page = await open(`${url}/#/projects`);
        await page.addInitScript(() => {
            const observer = new MutationObserver(() => {
                if (document.querySelector("nav") !== null) {
                    observer.disconnect();
                    location.hash = "#/projects/shop";
                }
            });
            observer.observe(document, { childList: true, subtree: true });
        });
        await page.reload();
        await page.getByRole("treeitem", { name: "user:" }).waitFor();
        await close(page);
    });
});

test("the shard table stays open after a fault only if the user opened it", async () => {
    await withMock({}, async (url, mock) => {
        const cluster = mock.cluster();
        mock.cluster = () => cluster;
        const page = await open(url);
        const table = page.locator("table.shards");
        const failOver = async () => {
            const { leader } = cluster.shards[0];
            cluster.shards[0].leader = 0;
            await sees(page, "1 of them need attention");
            assert.ok(await table.isVisible());
            cluster.shards[0].leader = leader;
            await sees(page, "each has a leader");
        };
        await failOver();
        assert.ok(await table.isHidden());
        await page.getByText("each has a leader").press("Enter");
        await table.waitFor();
        await failOver();
        assert.ok(await table.isVisible());
        await page.getByText("each has a leader").click();
        await table.waitFor({ state: "hidden" });
        await failOver();
        assert.ok(await table.isHidden());
        await close(page);
    });
});

/** Writes a key just before the next watch starts, once the page has listed the keys. */
function writeBeforeWatch(page, mock, refusal) {
    const refusals = refusal ? [refusal] : [];
    return page.route(/\/changes\?/, async (route) => {
        if (refusals.length > 0) {
            return route.fulfill(refusals.pop());
        }
        await page.getByRole("treeitem", { name: "user:" }).waitFor();
        mock.set("shop", "missed", Buffer.from("1"), null);
        return route.continue();
    });
}

for (const [name, refusal] of Object.entries({
    "a delay": undefined,
    "lost history": { status: 410, json: { error: { code: "GONE", message: "refused" } } },
    "a failover": { status: 503, json: { error: { code: "NOLEADER", message: "refused" } } },
})) {
    test(`no key is missed if the watch starts after ${name}`, async () => {
        await withMock({ keys: 4 }, async (url, mock) => {
            const page = await open(`${url}/#/projects`);
            await page.getByLabel("Find a project").waitFor();
            await writeBeforeWatch(page, mock, refusal);
            await page.goto(`${url}/#/projects/shop`);
            await page.getByRole("treeitem", { name: "missed" }).waitFor();
            await close(page);
        });
    });
}

test("no key is missed when live updates are turned on again", async () => {
    await withMock({ keys: 4 }, async (url, mock) => {
        const page = await open(`${url}/#/projects/shop`);
        const live = page.getByRole("status").getByText("live", { exact: true });
        await live.waitFor();
        await Promise.all([page.waitForEvent("requestfailed"), button(page, "Live").click()]);
        await writeBeforeWatch(page, mock);
        await button(page, "Live").click();
        await page.getByRole("treeitem", { name: "missed" }).waitFor();
        await close(page);
    });
});
