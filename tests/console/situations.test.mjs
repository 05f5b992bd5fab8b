// The first screen answers the questions of whoever is on call. Its pictures are for people to look at:
// build/console/NAME.png.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { audit, close, inspectLayouts, open, sees } from "./browser.mjs";
import { withMock } from "./mock.mjs";
import { SITUATIONS, within } from "./situations.mjs";

const PICTURES = join(dirname(fileURLToPath(import.meta.url)), "../../build/console");
mkdirSync(PICTURES, { recursive: true });

for (const [name, situation] of Object.entries(SITUATIONS)) {
    test(`the first screen says what whoever is on call asks: ${name}`, async () => {
        await within(situation, async (page) => {
            const { height } = page.viewportSize();
            for (const answer of situation.answers) {
                const place = page.getByText(answer).first();
                await place.waitFor();
                const box = await place.boundingBox();
                assert.ok(box !== null && box.y >= 0 && box.y + box.height <= height, `${answer} is not on the first screen`);
            }
            await page.screenshot({ path: join(PICTURES, `${name}.png`) });
            assert.deepEqual(await audit(page, name), []);
            await close(page);
        });
    });
}

test("charts have a value axis, a legend and a colour for each node", async () => {
    await within(SITUATIONS["all-well"], async (page) => {
        await page.getByRole("img", { name: "Errors per second: peak 0", exact: true }).waitFor();
        assert.deepEqual(await page.locator(".scale").first().locator("span").allTextContents(), ["6,000", "3,000", "0"]);
        const lines = page.getByRole("img", { name: "Memory" }).locator(".line");
        const strokes = await lines.evaluateAll((all) => all.map((line) => getComputedStyle(line).stroke));
        const keys = page.getByRole("list", { name: "Legend" }).getByText(/^Node/);
        assert.equal(new Set(strokes).size, 3);
        assert.deepEqual(await keys.evaluateAll((all) => all.map((key) => getComputedStyle(key, "::before").borderTopColor)), strokes);
        await close(page);
    });
});

test("stale replicas and unknown sizes are shown, and similar problems are grouped", async () => {
    const act = async (page, mock) => {
        const cluster = mock.cluster();
        cluster.state = "degraded";
        cluster.shards[0].size_unknown = true;
        cluster.nodes[0].reasons = [1, 2].map((id) => `shard ${id}: replica far behind: its state is 2${id} s old`);
        cluster.nodes[0].reason_codes = ["replica_stale", "replica_stale"];
        cluster.problems = [1, 2, 3].map((id) => ({ code: "node_lagging", severity: "warning", text: `node ${id} is behind`, cure: "Wait." }));
        mock.cluster = () => cluster;
        await page.reload();
    };
    await within({ act, answers: ["shards 1 and 2: replica far behind"] }, async (page) => {
        await sees(page, /with at least .*: 2 of them need attention/);
        await sees(page, "1 similar problem");
        assert.equal(await page.getByRole("cell", { name: "unknown" }).count(), 2);
        assert.deepEqual(await audit(page, "grouped"), []);
        await close(page);
    });
});

test("no node has the hue of an incident or a warning", async () => {
    await withMock({ nodes: 16 }, async (url) => {
        const page = await open(url);
        const keys = page.getByRole("list", { name: "Legend" }).getByText(/^Node/);
        await keys.nth(15).waitFor();
        const hues = await keys.evaluateAll((all) => all.map((key) => Number(getComputedStyle(key).getPropertyValue("--hue"))));
        assert.equal(new Set(hues).size, 16);
        assert.deepEqual(hues.filter((hue) => hue < 100 || hue > 340), []);
        await close(page);
    });
});

test("a chart's current value leaves out a node that went down during the last point", async () => {
    await withMock({}, async (url, mock) => {
        const cluster = mock.cluster();
        const history = mock.history.bind(mock);
        const level = (node) => ({ ...node, memory_bytes: node.memory_bytes.map(() => node.id * 100 * 2 ** 20) });
        mock.cluster = () => cluster;
        mock.history = (query) => ({ ...history(query), nodes: history(query).nodes.map(level) });
        const page = await open(url);
        await sees(page, /Memory \(max\) 300/);
        cluster.nodes[2].up = false;
        await sees(page, /Memory \(max\) 200/);
        await page.getByRole("slider", { name: "Point in time" }).press("ArrowLeft");
        await sees(page, /Memory \(max\) 300/);
        await close(page);
    });
});

test("the backups and the periods that can be restored are listed", async () => {
    await withMock({}, async (url, mock) => {
        const catalog = mock.backups();
        const at = (day) => Date.UTC(2026, 11, day, 12);
        catalog.total = 230;
        catalog.backups[1] = { ...catalog.backups[1], state: "corrupt", begun_ms: mock.now() + 1e9 };
        catalog.windows = [{ from_ms: at(20) + 1, to_ms: at(22) }, { from_ms: at(10), to_ms: at(15) }];
        mock.backups = () => catalog;
        const page = await open(url);
        await sees(page, /from \d+ Dec 2026, \d\d:\d\d:01 UTC\S* to \d+ Dec 2026/);
        await sees(page, "The archive has gaps between these periods.");
        await page.getByText("230 backups in the target, 1 corrupt; the newest 7 are listed").click();
        const names = page.getByRole("region", { name: "Backups in the target" }).locator(".code");
        assert.deepEqual(await names.allTextContents(), catalog.backups.map(({ name }) => name));
        await inspectLayouts(page, "backups");

        for (const [change, text] of [
            [{ windows: [] }, "Only the backups themselves can be restored"],
            [{ total: 0, backups: [] }, "There is no complete backup to restore."],
            [{ listed_ms: null }, "has not received the list of backups"],
        ]) {
            Object.assign(catalog, change);
            await page.reload();
            await sees(page, text);
        }
        await close(page);
    });
});

test("a node's memory is listed by kind and by project, and adds up to its total", async () => {
    await withMock({}, async (url, mock) => {
        const MIB = 2 ** 20;
        const cluster = mock.cluster();
        const long_name = "customer".repeat(12);
        const node = Object.assign(cluster.nodes[0], {
            memory_bytes: 300 * MIB,
            memory_max_bytes: 400 * MIB,
            memory_kinds: [
                { kind: "once", bytes: 20 * MIB },
                { kind: "a_new_kind", bytes: 200 * MIB },
                { kind: "peers", bytes: 300 },
            ],
            memory_holders: [
                { project: long_name, bytes: 150 * MIB },
                { project: "blog 2024", bytes: 2 * MIB },
            ],
        });
        mock.cluster = () => cluster;
        const page = await open(url);
        const ledger = page.locator("details.memory");
        await ledger.getByText("Memory by kind and project").click();
        assert.deepEqual(await ledger.locator("dt").allTextContents(), ["a new kind", "idempotency sessions", "other", long_name, "blog 2024"]);
        assert.deepEqual((await ledger.locator("dd").allTextContents()).map(parseFloat), [200, 20, 80, 150, 2]);
        assert.equal(await page.getByRole("meter", { name: "Memory" }).first().getAttribute("class"), "bar critical");
        await inspectLayouts(page, "memory");
        Object.assign(node, { memory_kinds: [{ kind: "peers", bytes: 300 }], memory_holders: [] });
        await sees(page, "No project holds much memory.");
        await close(page);
    });
});
