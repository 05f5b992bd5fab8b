// Runs the code of the Connect tab, exactly as the page shows it.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { test } from "node:test";

import { close, inspectLayouts, open, sees, signInAs, tabTo } from "./browser.mjs";
import { ADMIN, ask, nodes } from "./nodes.mjs";

const PROJECT = "<b>Zoë's</b> \"shop\": $HOME `x` \\";
const CLIENTS = [
    ["kv", "invoke-kv"], ["ioredis", "ioredis"], ["@upstash/redis", "@upstash/redis"], ["BullMQ", "bullmq"],
    ["sidekiq", ""], ["redis-cli", ""], ["password", ""],
];
/** Stands in for a worker that connects with the example's URL. */
const USE_URL = `printf 'SET example:greeting hello\\nGET example:greeting\\n' | redis-cli --no-auth-warning -u "$REDIS_URL"`;

/** Follows the page's steps, with links to installed packages in place of npm. */
function follow(steps, code, token, cwd) {
    const env = { PATH: process.env.PATH, IKV_ADDON: process.env.IKV_ADDON };
    for (const name of steps.match(/[A-Z]+_[A-Z_]+/g) ?? []) {
        env[name] = name === "KV_TOKEN" ? token : process.env.IKV_CA;
    }
    mkdirSync(cwd, { recursive: true });
    const packages = /npm install (.*)\.$/m.exec(steps)?.[1].split(" ") ?? [];
    for (const name of packages) {
        const is_tarball = name === "./invoke-kv-VERSION.tgz";
        const path = join(cwd, "node_modules", is_tarball ? "invoke-kv" : name);
        mkdirSync(dirname(path), { recursive: true });
        symlinkSync(resolve(is_tarball ? "../../client/nodejs" : `node_modules/${name}`), path);
    }
    const [program, file] = packages.length > 0 ? ["node", "example.mjs"] : ["sh", "example.sh"];
    writeFileSync(join(cwd, file), code);
    return execFileSync(program, [file], { cwd, env, encoding: "utf8", timeout: 60_000 });
}

test("each example writes to the project, whatever its name", async () => {
    const { token } = await ask("POST", "projects", {}, { name: PROJECT, token: { access: "readwrite" } });
    const page = await open(`${nodes()[0].url}/#/projects/${encodeURIComponent(PROJECT)}`);
    if (ADMIN) {
        await signInAs(page, "Project", token, PROJECT);
    }
    await tabTo(page, page.getByRole("link", { name: "Connect" }));
    await page.keyboard.press("Enter");
    await tabTo(page, page.getByRole("radio", { name: "kv" }));
    for (const { url, port } of nodes()) {
        await sees(page, `"${new URL(url).hostname}:${port}"`);
    }
    await inspectLayouts(page, "connect");
    assert.equal(await page.getByRole("radio").count(), CLIENTS.length);
    for (const [client, module] of CLIENTS) {
        const code = await page.locator("pre", { hasText: module ? `from "${module}"` : client }).innerText();
        const directory = join(dirname(process.env.IKV_CLUSTER ?? ""), client);
        const program = client === "sidekiq" ? `${code}\n${USE_URL}` : code;
        assert.match(follow(await page.locator(".steps").innerText(), program, token, directory), /^(OK\n)*hello\n$/, client);
        const query = { project: PROJECT, key: client === "BullMQ" ? "bull:example:id" : "example:greeting" };
        assert.ok((await ask("GET", "key", query)).version > 0, client);
        await ask("DELETE", "key", query);
        assert.equal(await page.locator("main b").count(), 0);
        await page.keyboard.press("ArrowRight");
    }
    assert.equal((await ask("GET", "project/limits", { name: PROJECT })).redeliver, "yes");
    await close(page);
});
