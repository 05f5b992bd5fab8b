// A user with only a read-only token finds a slow script, a hot key and a leaking prefix.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Redis } from "ioredis";

import { button, close, inspectLayouts, open, sees, signInAs } from "./browser.mjs";
import { ask, nodes } from "./nodes.mjs";

const SLOW_SCRIPT = "for i = 1, 3e7 do end return redis.call('INCR', KEYS[1])";

test("the Load tab shows the traffic of another node", async (context) => {
    const writer = await ask("POST", "projects", {}, { name: "shop", token: { access: "readwrite" } });
    const reader = await ask("POST", "tokens", { project: "shop" }, { access: "readonly" });
    const [first, , third] = nodes();
    const redis = new Redis({ host: new URL(third.url).hostname, port: third.port, username: "shop", password: writer.token });
    context.after(() => redis.disconnect());
    const repeat = (length, call) => Promise.all(Array.from({ length }, (_, i) => call(i)));
    await redis.mset(Array.from({ length: 3000 }, (_, i) => [`app:session:${i}`, "data"]).flat());
    await repeat(20, (i) => redis.set(`app:cache:${i}`, "page", "EX", 9000));
    await redis.set("config:flags", "on");
    await redis.lpop("config:flags").catch(() => null);
    await repeat(2000, () => redis.get("config:flags"));
    await repeat(2, () => redis.eval(SLOW_SCRIPT, 1, "reports"));

    const page = await open(`${first.url}/#/projects/shop/load`);
    await page.getByLabel("Token", { exact: true }).fill(reader.token); // The link has selected the project.
    await button(page, "Sign in").click();
    const card = (name) => page.getByRole("region", { name, exact: true });
    await sees(card("Slow operations").locator("li", { hasText: `${SLOW_SCRIPT} 1 reports` }), "2 slow calls");
    await sees(card("Slow operations").locator("li").first().locator("> div"), /used .* of CPU time/);
    await card("Most requested keys").locator("li:first-child", { hasText: "config:flags" }).waitFor();
    await card("Commands").getByRole("row", { name: /^GET 2,000 0 0 / }).waitFor();
    await sees(card("Commands"), "(1 WRONGTYPE)");
    await inspectLayouts(page, "load");

    await button(page, "app:").click();
    await page.getByRole("row", { name: /^app:session: 3,000 .* 100%$/ }).waitFor();
    await page.getByRole("row", { name: /^app:cache: 20 .* 0%$/ }).waitFor();
    await button(page, "Back").click();
    await button(page, "config:").click();
    await sees(page, /^Scanned 1 key$/);
    await close(page);
});

test("a full project with three databases shows what fills it", async (context) => {
    const { token } = await ask("POST", "projects", {}, { name: "full", quota_bytes: 2 << 20, token: { access: "readwrite" } });
    const [first, , third] = nodes();
    const redis = new Redis({ host: new URL(third.url).hostname, port: third.port, username: "full", password: token });
    context.after(() => redis.disconnect());
    const fill = (prefix, length, size) => redis.mset(Array.from({ length }, (_, i) => [prefix + i, "x".repeat(size)]).flat());
    await fill("cart:", 500, 40);
    await redis.select(1);
    await fill("bull:mail:", 1500, 100);
    await redis.set("report", "x".repeat(90_000));
    await redis.select(2);
    await fill("session:", 5200, 330);
    // So many requests include two samples at any sampling rate.
    await Promise.all(Array.from({ length: 17_000 }, () => redis.exists("session:1")));
    const sha = String(await redis.script("LOAD", "-- Sums up <b>all</b> visits.\nlocal n = 0\nfor i = 1, 3e7 do\n    n = n + 1\nend\nreturn n"));
    await redis.evalsha(sha, 0);
    await assert.rejects(async () => {
        for (let i = 5200; i < 6000; i++) {
            await redis.set(`session:${i}`, "x".repeat(330));
        }
    }, /QUOTA/);
    const { keys } = await ask("GET", "project", { name: "full" });

    const page = await open(`${first.url}/#/projects/full/usage`);
    await signInAs(page, "Project", token, "full");
    await sees(page, /^Full$/);
    await sees(page, /^Writes that add more than \d+ \w+ are refused/);
    await inspectLayouts(page, "full-usage");

    await page.getByRole("link", { name: "Load", exact: true }).click();
    const card = (name) => page.getByRole("region", { name, exact: true });
    for (const name of ["Usage by prefix", "Largest keys"]) {
        await sees(card(name), `Scanned all ${keys.toLocaleString("en")} keys`);
    }
    await page.getByRole("row", { name: /^Database 1 1,501 / }).waitFor();
    await page.getByRole("row", { name: /^cart: db 0 500 / }).waitFor();
    await sees(card("Largest keys").locator("li").first(), "report db 1");
    await sees(card("Most requested keys"), "session:1 db 2");
    const script = card("Slow operations").locator("li", { hasText: sha }).first();
    await script.getByText("Source of the script").click();
    await sees(script, "-- Sums up <b>all</b> visits.");
    await sees(script.locator("> div"), "in database 2");
    await page.evaluate(() => scrollTo(0, 0));
    await inspectLayouts(page, "full-load");

    await button(page, "bull:mail:").click();
    await sees(page, "Scanned all 1,500 keys");
    await card("Most requested keys").getByRole("link", { name: "session:1", exact: true }).click();
    await button(page, "Edit").waitFor();
    await close(page);
});
