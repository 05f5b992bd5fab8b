// Debian's Chromium, or with BROWSER=firefox its Firefox, and what must hold on every page: no error on its console, no violation of the
// Content-Security-Policy, nothing that axe finds.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after } from "node:test";

import { chromium, firefox } from "playwright-core";

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
const WAIT_MS = 30_000;
/** Later releases of Playwright than the one here ask it for what it cannot do. */
const IS_FIREFOX = process.env.BROWSER === "firefox";

export const WIDE = { width: 1280, height: 860 };
export const PHONE = { width: 375, height: 740 };

/** @type {Promise<import("playwright-core").Browser> | undefined} */
let browser;
/** @type {string[]} */
const complaints = [];

function complain(text) {
    // In Firefox the page also refuses the style that Playwright adds for a picture.
    if (!IS_FIREFOX || !text.includes("blocked an inline style")) {
        complaints.push(text);
    }
}

after(async () => {
    await (await browser)?.close();
});

/** @param {string} url
 *  @param {{theme?: string, size?: {width: number, height: number}, now_ms?: number}} how `now_ms`: the page's
 *         clock stands still there */
export async function open(url, { theme = "light", size = WIDE, now_ms } = {}) {
    browser ??= IS_FIREFOX
        ? firefox.launch({ channel: "moz-firefox", executablePath: process.env.FIREFOX ?? "/usr/bin/firefox-esr" })
        : chromium.launch({
              executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
              args: ["--no-sandbox", "--disable-dev-shm-usage"],
          });
    const context = await (await browser).newContext({
        viewport: size,
        colorScheme: theme === "dark" ? "dark" : "light",
        reducedMotion: "reduce",
    });
    context.setDefaultTimeout(WAIT_MS);
    const page = await context.newPage();
    page.on("pageerror", (error) => complain(String(error)));
    page.on("console", (message) => {
        // Answers with an error, and dead nodes, are told there as well.
        if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) {
            complain(message.text());
        }
    });
    if (now_ms !== undefined) {
        await page.clock.setFixedTime(now_ms);
    }
    await page.goto(url).catch(async (error) => {
        // Chromium takes up the user's authorities while it runs, and ends the handshakes under way.
        if (!String(error).includes("ERR_CERT_VERIFIER_CHANGED")) {
            throw error;
        }
        await page.goto(url);
    });
    return page;
}

/** Ends a page, which must have had nothing to complain of. */
export async function close(page) {
    await page.context().close();
    assert.deepEqual(complaints.splice(0), []);
}

/** What axe finds on the page as it stands. */
export async function audit(page, what) {
    await page.evaluate(AXE);
    const { violations } = await page.evaluate(
        (rules) => /** @type {any} */ (window).axe.run(document, { runOnly: rules }),
        RULES,
    );
    return violations.map(({ id, nodes }) => `${what}: ${id}: ${nodes.map(({ html }) => html.slice(0, 150)).join("\n    ")}`);
}

/** Waits until the text is there. */
export async function sees(page, text) {
    await page.getByText(text).first().waitFor();
}

export function button(page, name) {
    return page.getByRole("button", { name, exact: true });
}

/** Audits the page in both themes and in a narrow window. IKV_PICTURES names a folder for screenshots. */
export async function inspectLayouts(page, name) {
    for (const [layout, colorScheme, size] of [["narrow", "light", PHONE], ["dark", "dark", WIDE], ["light", "light", WIDE]]) {
        await page.emulateMedia({ colorScheme });
        await page.setViewportSize(size);
        if (process.env.IKV_PICTURES) {
            await page.screenshot({ path: `${process.env.IKV_PICTURES}/${name}-${layout}.png`, fullPage: true });
        }
        assert.deepEqual(await audit(page, `${name}, ${layout}`), []);
        assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth), `${name} overflows`);
    }
}

/** Presses Tab until the element has the focus. */
export async function tabTo(page, locator) {
    for (let presses = 0; !(await locator.evaluate((element) => element === document.activeElement)); presses++) {
        assert.ok(presses < 50, `the keyboard cannot reach ${locator}`);
        await page.keyboard.press("Tab");
    }
}

export async function signInAs(page, kind, secret, name = "") {
    await page.getByRole("radio", { name: kind }).check();
    if (name !== "") {
        await page.getByLabel(/^(Project|Credential name)$/).last().fill(name);
    }
    await page.getByLabel(/^(Secret|Token)$/).fill(secret);
    await button(page, "Sign in").click();
}
