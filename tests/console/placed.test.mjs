// Five nodes in three zones, with each shard on three of them. IKV_CLI is the command line.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { audit, button, close, open, sees } from "./browser.mjs";
import { ask, kill, nodes, set } from "./nodes.mjs";

const PROJECT = "shop";
const ITS_SHARD = 1;

/** @param {string[]} words */
async function cluster(...words) {
    const { url, port } = nodes()[0];
    const server = `${new URL(url).hostname}:${port}`;
    const { stdout } = await promisify(execFile)(process.env.IKV_CLI ?? "", ["--server", server, "cluster", ...words]);
    return stdout;
}

/** @type {{ id: number, zone: string, votes: number[] }[]} */
let planned = [];

before(async () => {
    for (let tries = 0; tries < 300; tries++) {
        const plan = JSON.parse(await cluster("plan", "--json"));
        planned = plan.nodes;
        if (plan.replicas === 3 && plan.moves.length === 0 && planned.flatMap((node) => node.votes).length === 18) {
            await ask("POST", "projects", {}, { name: PROJECT });
            return;
        }
        await sleep(200);
    }
    throw new Error("the shards do not come to rest");
});

/** Saves build/console/NAME.png, and checks the page's accessibility. */
async function capture(page, name) {
    await page.evaluate(() => window.scrollTo(0, 0));
    await page.screenshot({ path: fileURLToPath(new URL(`../../build/console/${name}.png`, import.meta.url)), fullPage: true });
    assert.deepEqual(await audit(page, name), []);
}

async function openShards() {
    const page = await open(nodes()[0].url);
    await page.getByText(/^6 shards with/).click();
    return page;
}

test("the cluster page tells zones, and who has which shard", async () => {
    const page = await openShards();
    await sees(page, "The cluster is healthy");
    for (const { id, zone, votes } of planned) {
        const card = page.locator(`[data-node='${id}']`);
        await card.getByText(`zone ${zone}`).waitFor();
        await card.getByText(`holds ${new Set([0, ...votes]).size} of 6 shards`).waitFor();
        for (let shard = 0; shard < 6; shard++) {
            const row = page.locator("table.shards tbody tr").filter({ has: page.getByRole("rowheader", { name: `${shard}` }) });
            const words = votes.includes(shard) ? /^(leader|in sync)/ : shard === 0 ? /^learner/ : "–";
            await row.locator(".replica").nth(id - 1).getByText(words).waitFor();
        }
    }
    assert.deepEqual(await audit(page, "placed"), []);
    await close(page);
});

test("keys are browsed, edited and followed at a node without their shard", async () => {
    const far = planned.findIndex((node) => !node.votes.includes(ITS_SHARD));
    await set(PROJECT, "greeting", "hello");
    const page = await open(`${nodes()[planned[far].id - 1].url}/#/projects/${PROJECT}`);
    await page.getByRole("status").getByText("live").waitFor();
    await page.getByRole("treeitem", { name: "greeting" }).click();
    await button(page, "Edit").click();
    await page.getByLabel("Value", { exact: true }).fill("from afar");
    await button(page, "Save").click();
    await page.getByRole("region", { name: "Value" }).getByText("from afar").waitFor();
    assert.equal((await ask("GET", "key", { project: PROJECT, key: "greeting" })).value, "from afar");
    await set(PROJECT, "later", "1");
    await page.getByRole("treeitem", { name: "later" }).waitFor();
    await close(page);
});

test("a drain is seen while it goes on", async () => {
    // Some seconds at the nodes' move_rate.
    for (let number = 0; number < 32; number++) {
        await set(PROJECT, `large:${number}`, randomBytes(192 * 1024).toString("base64"));
    }
    const drained = planned.find((node) => node.zone !== "rack-c" && node.votes.includes(ITS_SHARD))?.id;
    const page = await openShards();
    const drain = cluster("drain", `${drained}`);
    await page.getByRole("progressbar", { name: `Drain of node ${drained}` }).waitFor();
    await page.locator(".cluster:has(.verdict.good)").getByText("moving here").first().waitFor();
    await sees(page, /; \d+ moving/);
    await page.locator("code").getByText("invoke-kv cluster plan", { exact: true }).first().waitFor();
    await capture(page, "draining");
    await drain;
    await sees(page, "up, drained");
    await page.locator(`[data-node='${drained}']`).getByText("holds 1 of 6 shards, leads 0").waitFor();
    await sees(page, "The cluster is healthy");
    await close(page);
});

test("an outage names its projects, and shows the size and the dead replicas of their shard", async () => {
    planned = JSON.parse(await cluster("plan", "--json")).nodes;
    // The busiest voter survives, so that some other shards keep their quorum.
    const voters = planned.filter((node) => node.votes.includes(ITS_SHARD));
    const dead = voters.sort((a, b) => b.votes.length - a.votes.length).slice(1);
    const gateway = planned.find((node) => !node.votes.includes(ITS_SHARD))?.id ?? 0;
    const { url } = nodes()[gateway - 1];
    const page = await open(url);
    dead.forEach(({ id }) => kill(id));
    await sees(page, `Affected projects: ${PROJECT}`);
    const row = page.locator("tr.leaderless").filter({ hasText: `${ITS_SHARD} no leader` });
    await row.getByText(/^[\d.]+ MiB$/).waitFor();
    await row.getByText("down").nth(1).waitFor();
    await page.locator(`[data-node='${gateway}']`).getByText(/^shards \d.* and \d: no leader known$/).waitFor();
    await capture(page, "partial-outage");
    await page.goto(`${url}/#/projects`);
    await sees(page, "The list lacks the unavailable shards");
    await sees(page, `Affected projects: ${PROJECT}`);
    await capture(page, "partial-projects");
    await close(page);
});
