// Adds BullMQ jobs and then processes them, each at concurrency 50.
//
//     node bullmq.mjs PORT JOBS generated|random      prints {"add": RATE, "process": RATE}
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';

const { Queue, Worker } = createRequire(new URL('../../tests/jobs/package.json', import.meta.url))('bullmq');

const concurrency = 50;
const [, , port, jobs, ids] = process.argv;
const total = Number(jobs);
const connection = { host: '127.0.0.1', port: Number(port) };
const payload = 'x'.repeat(200);
const runs = new Array(total).fill(0);

/** @param {Error} error */
function fail(error) {
  console.error(error);
  process.exit(1);
}

/** @param {{data: {number: number}}} job */
async function run(job) {
  runs[job.data.number]++;
}

/**
 * @param {() => Promise<unknown>} work
 * @returns {Promise<number>} jobs per second
 */
async function rateOf(work) {
  const started = performance.now();
  await work();
  return (1000 * total) / (performance.now() - started);
}

const queue = new Queue(`bench-${process.pid}`, { connection }).on('error', fail);
const worker = new Worker(queue.name, run, { connection, concurrency, autorun: false }).on('error', fail);
await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);

let added = 0;
let completed = 0;
const rates = {
  add: await rateOf(() => Promise.all(Array.from({ length: concurrency }, async () => {
    while (added < total) {
      const jobId = ids === 'random' ? randomUUID() : undefined;
      await queue.add('job', { number: added++, payload }, { jobId, removeOnComplete: 1000 });
    }
  }))),
  process: await rateOf(() => new Promise((resolve) => {
    worker.on('completed', () => ++completed === total && resolve(undefined));
    worker.run().catch(fail);
  })),
};
await worker.close();
await queue.obliterate();
await queue.close();
if (runs.some((count) => count !== 1)) fail(new Error('some jobs did not run exactly once'));
console.log(JSON.stringify(rates));
