// The sandbox of `bench/run functions`. It inherits one socket per project, and does not know which system serves them.
'use strict';

const fs = require('node:fs');
const { Socket } = require('node:net');
const { connectGuest } = require('../../client/nodejs/lib/guest.js');

/** @typedef {import('../../client/nodejs/lib/index.js').Kv} Kv */

/** @type {{ projects: number, calls: number, ms: number, readShares: Record<string, number> }} */
const load = JSON.parse(process.argv[2]);
const KEYS_PER_PROJECT = 4;
const KEYS = load.projects * KEYS_PER_PROJECT;
const TTL_MS = 3600000;

/** @type {<Result>(count: number, run: (i: number) => Promise<Result>) => Promise<Result[]>} */
const times = (count, run) => Promise.all(Array.from({ length: count }, (_, i) => run(i)));

/**
 * @param {Kv[]} kvs
 * @param {number} number selects the project and the key
 * @param {boolean} isRead
 */
async function call(kvs, number, isRead) {
  const kv = kvs[number % kvs.length];
  const key = `key:${Math.floor(number / kvs.length)}`;
  const value = String(number).padEnd(298, 'x');
  if (!isRead) {
    await kv.set(key, value, TTL_MS);
  } else if (await kv.get(key) !== value) {
    throw new Error(`${key} of ${kv.name} has the wrong value`);
  }
}

/**
 * @param {Kv[]} kvs
 * @param {number} readShare
 */
async function measure(kvs, readShare) {
  /** @type {number[]} */
  const latencies = [];
  const started = performance.now();
  await times(load.calls, async () => {
    for (let began; (began = performance.now()) < started + load.ms;) {
      await call(kvs, Math.floor(Math.random() * KEYS), Math.random() < readShare);
      latencies.push(performance.now() - began);
    }
  });
  const rate = latencies.length * 1000 / (performance.now() - started);
  latencies.sort((a, b) => a - b);
  return { rate, p50_ms: latencies[latencies.length >> 1], p99_ms: latencies[Math.floor(latencies.length * 0.99)] };
}

void times(load.projects, (i) => connectGuest(new Socket({ fd: 3 + i }))).then(async (kvs) => {
  let filled = 0;
  await times(load.calls, async () => {
    while (filled < KEYS) {
      await call(kvs, filled++, false);
    }
  });
  await measure(kvs, 0.8); // warms up the JIT compiler
  /** @type {Record<string, object>} */
  const results = {};
  for (const [name, readShare] of Object.entries(load.readShares)) {
    results[name] = await measure(kvs, readShare);
  }
  fs.writeSync(1, JSON.stringify(results));
  process.exit();
});
