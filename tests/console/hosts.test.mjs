// From another host: over TLS, with the certificates checked, and after a sign-in.
import assert from "node:assert/strict";
import { afterEach, before, test } from "node:test";

import { button, close, open, sees } from "./browser.mjs";
import { ADMIN, ask, kill, nodes, restart, revive, setAnywhere } from "./nodes.mjs";

before(revive);
afterEach(revive);

test("plain HTTP is refused, with what to do instead", async () => {
    const page = await open(nodes()[0].url.replace("https:", "http:"));
    await sees(page, "use https:// at the same port");
    await close(page);
});

test("who signs in sees the cluster, also once the node that served the page is dead", async () => {
    const page = await open(nodes()[0].url);
    await page.getByRole("radio", { name: "Admin" }).check();
    await page.getByLabel("Secret", { exact: true }).fill(ADMIN);
    await button(page, "Sign in").click();
    await sees(page, "The cluster is healthy");
    await ask("POST", "projects", {}, { name: "shop" });
    await page.goto(`${nodes()[0].url}/#/projects/shop`);
    await page.getByRole("status").getByText("live").waitFor();
    kill(1);
    await sees(page, "switched to another node");
    await setAnywhere("shop", "later", "1");
    await page.getByRole("treeitem", { name: "later" }).waitFor();
    await page.getByRole("link", { name: "Cluster" }).click();
    await sees(page, "2 of 3 nodes up");
    restart(1);
    await sees(page, "The cluster is healthy");

    await button(page, "Sign out").click();
    await button(page, "Sign in").waitFor();
    assert.equal(await page.getByRole("navigation").count(), 0);
    await close(page);
});
