// Events and incidents on the cluster page.
import assert from "node:assert/strict";
import { test } from "node:test";

import { close, inspectLayouts, open, sees, tabTo } from "./browser.mjs";
import { withMock } from "./mock.mjs";

test("events are sentences, and an old repair stays visible", async () => {
    await withMock({}, async (url, mock) => {
        const cluster = mock.cluster();
        const event = (node, level, name, text, important = false) => ({ at_ms: cluster.time_ms - 60_000, node, level, event: name, text, important });
        cluster.events = [
            ...Array.from({ length: 30 }, (_, at) => event(1 + (at % 3), "warn", "slow step", `thread=loop duration_ms=${200 + at}`)),
            event(1, "warn", "slow operation", 'command=get project="<b>\\"{shard}\\"</b> command=x" shard=1 duration_ms=1200'),
            ...[1, 2, 3].flatMap((node) => [event(node, "info", "leads", `shard=${node}`), event(node, "info", "link up", "to=4")]),
            event(3, "error", "cannot split a shard", 'shard=1 reason="the line is trunc', true),
            event(2, "info", "corrupt replica rebuilt", "shard=1 from=3 index=70", true),
        ];
        mock.cluster = () => cluster;
        const history = mock.history.bind(mock);
        const marks = ["quarantined", "rebuilt"].map((kind) => ({ at_ms: cluster.time_ms - 60_000, node: 2, kind, text: "", shards: [] }));
        mock.history = (...args) => ({ ...history(...args), marks });

        const page = await open(url);
        await sees(page, "Node 1 was delayed for 200 ms in its loop thread. (and 9 earlier)");
        await sees(page, 'Node 1 took 1200 ms to run get for the project <b>"{shard}"</b> command=x.');
        await sees(page, "Node 3 cannot split a shard (shard 1). The line is…");
        await sees(page, "Node 2 repaired its corrupt replica of shard 1.");
        await sees(page, /node 2 found a corrupt replica; .* node 2 repaired a corrupt replica/);
        assert.equal(await page.getByText(/No incidents|Node 3 became the leader/).count(), 0);
        await inspectLayouts(page, "events");
        await tabTo(page, page.getByRole("button", { name: /Show all \d+ events/ }));
        await page.keyboard.press("Enter");
        await sees(page, "shard=1 from=3 index=70");
        await close(page);
    });
});
