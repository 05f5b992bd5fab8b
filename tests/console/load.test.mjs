// A user with only a read-only token finds a slow script, a hot key and a leaking prefix.
import { test } from "node:test";

import { Redis } from "ioredis";

import { button, close, inspectLayouts, open, sees } from "./browser.mjs";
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
