// The first screen answers the questions of whoever is on call. Its pictures are for people to look at:
// build/console/NAME.png.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { audit, close } from "./browser.mjs";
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
