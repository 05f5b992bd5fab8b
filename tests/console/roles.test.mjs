// Who signs in sees what the commands allow that role, and no more.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { afterEach, before, test } from "node:test";

import { button, close, open, sees, signInAs } from "./browser.mjs";
import { ADMIN, ask, kill, nodes, restart, revive, set } from "./nodes.mjs";

const SERVICE = [...ADMIN].reverse().join("");

before(revive);
afterEach(revive);

async function signIn(kind, secret, project = "") {
    const page = await open(`${nodes()[0].url}/`);
    await signInAs(page, kind, secret, project);
    return page;
}

/** What can be pressed or opened, of these. */
async function offered(page, names) {
    const found = [];
    for (const name of names) {
        if ((await page.getByRole("button", { name, exact: true }).or(page.getByRole("link", { name, exact: true })).count()) > 0) {
            found.push(name);
        }
    }
    return found;
}

const EVERYWHERE = ["Cluster", "Projects", "Add key", "Import", "Export", "Settings"];

test("a monitor sees only the cluster page, until its credential is revoked", async () => {
    const login = ["-p", String(nodes()[0].port), "--user", "admin", "--pass", ADMIN, "--no-auth-warning"];
    const credential = (...words) => String(execFileSync("redis-cli", [...login, "CREDENTIAL", ...words])).trim();
    const monitor = await signIn("Named", credential("CREATE", "wall", "MONITOR"), "wall");
    await sees(monitor, "The cluster is healthy");
    assert.deepEqual(await offered(monitor, [...EVERYWHERE, "Project"]), ["Cluster"]);
    credential("REVOKE", "wall");
    await sees(monitor, "Your session has ended");
    await close(monitor);
});

test("each role is offered what it may do", async () => {
    await ask("POST", "projects", {}, { name: "shop" });
    await ask("POST", "projects", {}, { name: "other" });
    await set("shop", "k", "value");
    const token = async (access) => (await ask("POST", "tokens", { project: "shop" }, { access })).token;

    const admin = await signIn("Admin", ADMIN);
    await sees(admin, "The cluster is healthy");
    await admin.goto(`${nodes()[0].url}/#/projects/shop`);
    await sees(admin, "Add key");
    assert.deepEqual(await offered(admin, EVERYWHERE), EVERYWHERE);
    await close(admin);

    const service = await signIn("Service", SERVICE);
    await sees(service, "The cluster is healthy");
    await service.goto(`${nodes()[0].url}/#/projects/shop`);
    await sees(service, "Add key");
    assert.deepEqual(await offered(service, EVERYWHERE), EVERYWHERE.slice(0, 5));
    await close(service);

    const writer = await signIn("Project", await token("readwrite"), "shop");
    await sees(writer, "Add key");
    assert.deepEqual(await offered(writer, EVERYWHERE), ["Add key", "Import", "Export"]);
    await writer.goto(`${nodes()[0].url}/#/projects/other`);
    await sees(writer, "Permission denied");
    await close(writer);

    const reader = await signIn("Project", await token("readonly"), "shop");
    await reader.getByRole("treeitem", { name: "k" }).click();
    await sees(reader, "value");
    assert.deepEqual(await offered(reader, [...EVERYWHERE, "Edit", "Delete", "Download"]), ["Export", "Download"]);
    await close(reader);
});

test("a wrong secret is refused, and nothing is seen without one", async () => {
    const page = await signIn("Admin", "wrong");
    await sees(page, "Invalid credentials");
    assert.equal(await page.getByRole("navigation").count(), 0);
    await close(page);
});

test("a session works on every node, survives a reload, and ends with the sign-out", async () => {
    const page = await signIn("Admin", ADMIN);
    await sees(page, "The cluster is healthy");
    kill(1);
    await sees(page, "2 of 3 nodes up");
    restart(1);
    await sees(page, "The cluster is healthy");
    await revive(); // the sign-out goes to all nodes, which node 1 has to allow the page that it serves now
    await page.reload();
    await sees(page, "The cluster is healthy");
    await button(page, "Sign out").click();
    await button(page, "Sign in").waitFor();
    await page.reload();
    await button(page, "Sign in").waitFor();
    await close(page);
});

test("a token that is revoked ends the session that it opened", async () => {
    const { id, token } = await ask("POST", "tokens", { project: "shop" }, { access: "readonly" });
    const page = await signIn("Project", token, "shop");
    await sees(page, "Export");
    await ask("DELETE", "tokens", { project: "shop", id });
    await sees(page, "Your session has ended");
    await close(page);
});
