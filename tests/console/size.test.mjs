// The size of the built console. This test needs no browser and no packages, so that the merge gate can run it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { readdirSync, readFileSync } from "node:fs";
import { gzipSync } from "node:zlib";

test("the first load is small", () => {
    const folder = new URL("../../console/dist/", import.meta.url);
    const sizes = readdirSync(folder).map((name) => gzipSync(readFileSync(new URL(name, folder))).length);
    const total = sizes.reduce((sum, size) => sum + size);
    assert.ok(total < 60_000, `the gzipped files of console/dist total ${total} bytes, but must stay below 60000`);
});
