// Makes the pictures of docs/ and the README anew: node tests/console/pictures.mjs
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { crc32, deflateSync } from "node:zlib";

import { SITUATIONS, within } from "./situations.mjs";

const DOCS = join(dirname(fileURLToPath(import.meta.url)), "../../docs");
const SIZE = { width: 1100, height: 620 };
const COLOURS = 64;

/** A picture's colours as numbers, row by row. */
function pixelsOf(page, png) {
    return page.evaluate(async (base64) => {
        const image = new Image();
        image.src = `data:image/png;base64,${base64}`;
        await image.decode();
        const canvas = Object.assign(document.createElement("canvas"), { width: image.width, height: image.height });
        const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
        context.drawImage(image, 0, 0);
        const { data } = context.getImageData(0, 0, image.width, image.height);
        return Array.from({ length: data.length / 4 }, (_, at) => (data[4 * at] << 16) | (data[4 * at + 1] << 8) | data[4 * at + 2]);
    }, png.toString("base64"));
}

function distance(one, other) {
    return [16, 8, 0].reduce((sum, bits) => sum + (((one >> bits) & 255) - ((other >> bits) & 255)) ** 2, 0);
}

/** Those that are most used, each unlike the others; what edges of letters have between them is close to one. */
function paletteOf(counts) {
    const palette = [];
    for (const least of [400, 0]) {
        for (const [colour] of counts) {
            if (palette.length < COLOURS && palette.every((known) => distance(known, colour) > least)) {
                palette.push(colour);
            }
        }
    }
    return palette;
}

function chunk(name, data) {
    const body = Buffer.concat([Buffer.from(name), data]);
    const ends = Buffer.alloc(8);
    ends.writeUInt32BE(data.length, 0);
    ends.writeUInt32BE(crc32(body), 4);
    return Buffer.concat([ends.subarray(0, 4), body, ends.subarray(4)]);
}

/** A PNG with few colours, a third of the one that the browser makes. */
function draw(pixels, { width, height }) {
    const counts = new Map();
    pixels.forEach((colour) => counts.set(colour, (counts.get(colour) ?? 0) + 1));
    const palette = paletteOf([...counts].sort((one, other) => other[1] - one[1]));
    const places = new Map();
    for (const colour of counts.keys()) {
        const distances = palette.map((known) => distance(known, colour));
        places.set(colour, distances.indexOf(Math.min(...distances)));
    }
    const rows = Buffer.alloc(height * (width + 1)); // each begins with 0: as it is
    pixels.forEach((colour, at) => (rows[Math.floor(at / width) * (width + 1) + 1 + (at % width)] = places.get(colour)));
    const head = Buffer.from([0, 0, 0, 0, 0, 0, 0, 0, 8, 3, 0, 0, 0]); // 8 bits, with a palette
    head.writeUInt32BE(width, 0);
    head.writeUInt32BE(height, 4);
    return Buffer.concat([
        Buffer.from("\x89PNG\r\n\x1a\n", "latin1"),
        chunk("IHDR", head),
        chunk("PLTE", Buffer.from(palette.flatMap((colour) => [colour >> 16, (colour >> 8) & 255, colour & 255]))),
        chunk("IDAT", deflateSync(rows, { level: 9, memLevel: 9 })),
        chunk("IEND", Buffer.alloc(0)),
    ]);
}

for (const [name, file] of [["all-well", "console.png"], ["no-majority", "console-outage.png"]]) {
    await within({ ...SITUATIONS[name], size: SIZE }, async (page) => {
        await page.getByText("Requests per second").waitFor();
        writeFileSync(join(DOCS, file), draw(await pixelsOf(page, await page.screenshot()), SIZE));
    });
}
process.exit(0);
