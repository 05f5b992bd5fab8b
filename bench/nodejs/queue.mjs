// Measures kv.queue for `bench/run jobs`, and prints one line of JSON.
//
//   node queue.mjs PORT QUEUE rates|backlog|latency JOBS
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../client/nodejs/lib/index.mjs';

const CONCURRENCY = 50;
const DAY_MS = 86400000;
const [port, name, mode, count] = process.argv.slice(2);
const total = Number(count);
const payload = 'x'.repeat(200);
const store = await connect({ nodes: [`127.0.0.1:${port}`], timeout: 60000 });
const kv = store.project('default');
const queue = kv.queue(name);

/** @param {() => Promise<unknown>} work */
async function rateOf(work) {
  const began = performance.now();
  await work();
  return (1000 * total) / (performance.now() - began);
}

function addAll() {
  let n = 0;
  return Promise.all(Array.from({ length: CONCURRENCY }, async () => {
    while (n < total) {
      await queue.add({ n: n++, payload });
    }
  }));
}

/** @param {(job: import('../../client/nodejs/lib/index.js').Job) => unknown} handler */
async function processAll(handler) {
  const seen = new Set();
  await new Promise((resolve) => {
    const worker = queue.process((job) => {
      if (seen.add(job.data.n).size === total) {
        resolve(worker.close());
      }
      return handler(job);
    }, { concurrency: CONCURRENCY });
  });
  const { due, active, dead } = await queue.count();
  assert.equal(due + active + dead, 0);
}

/** @type {Record<string, () => Promise<object>>} */
const modes = {
  async rates() {
    const rates = { add: await rateOf(addAll), process: await rateOf(() => processAll(() => {})) };
    await addAll();
    return { ...rates, atomic: await rateOf(() => processAll((job) => kv.atomic().sum('done', 1).ack(job).commit())) };
  },

  async backlog() {
    for (let n = 0; n < total;) {
      const step = kv.atomic();
      for (const end = Math.min(total, n + 1000); n < end; n++) {
        step.enqueue(name, { n, payload }, { delay: DAY_MS });
      }
      await step.commit();
    }
    return queue.count();
  },

  // Every other job is delayed. The time counts from the call of add(), so it includes that write.
  async latency() {
    /** @type {number[]} */
    const times = [];
    const done = processAll((job) => times.push(performance.now() - job.data.dueAt));
    for (let n = 0; n < total; n++) {
      await sleep(230);
      const delay = (n % 2) * 70;
      await queue.add({ n, dueAt: performance.now() + delay }, { delay });
    }
    await done;
    times.sort((a, b) => a - b);
    return { median: times[total >> 1], max: times[total - 1] };
  },
};

console.log(JSON.stringify(await modes[mode]()));
await store.close();
