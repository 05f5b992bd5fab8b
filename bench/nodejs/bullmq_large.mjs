// Times BullMQ's calls on a large backlog, and checks their effects. It clears the database.
//
//     node bullmq_large.mjs PORT JOBS [CALL ...]      prints {CALL: MILLISECONDS}
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';

const require = createRequire(new URL('../../tests/jobs/package.json', import.meta.url));
const { FlowProducer, Queue, Worker } = require('bullmq');
const Redis = require('ioredis');

const [, , port, jobs, ...chosen] = process.argv;
const total = Number(jobs);
const connection = { host: '127.0.0.1', port: Number(port) };
const redis = new Redis(connection);
const queue = new Queue('large', { connection });

/**
 * Stores jobs as BullMQ does, which is much faster than running them.
 * @param {string} state
 */
async function fill(state) {
  for (let first = 0; first < total; first += 1000) {
    const ids = Array.from({ length: Math.min(1000, total - first) }, (_, i) => `job-${first + i}`);
    const pipeline = redis.pipeline();
    ids.forEach((id) => pipeline.hset(queue.toKey(id), {
      name: 'job', data: JSON.stringify(id.padEnd(100)), opts: '{}', timestamp: 1, delay: 0, priority: 0,
    }));
    if (state === 'wait') pipeline.lpush(queue.toKey(state), ids);
    else pipeline.zadd(queue.toKey(state), ids.flatMap((id, i) => [1 + first + i, id]));
    for (const [error] of await pipeline.exec()) assert.ifError(error);
  }
}

async function completeOne() {
  const worker = new Worker(queue.name, async () => {}, { connection, removeOnComplete: { count: 10 } });
  worker.on('failed', () => assert.fail('the job ran, but is recorded as failed'));
  await Promise.all([once(worker, 'completed'), queue.add('job', {})]);
  await worker.close(true);
}

async function addFlow() {
  const flows = new FlowProducer({ connection });
  const job = { name: 'job', queueName: queue.name };
  await flows.add({ ...job, children: new Array(Math.ceil(total / 5)).fill(job) });
  await flows.close();
}

/**
 * The state of the backlog, the call, and how many jobs have that state afterward.
 * @type {Record<string, [string, () => Promise<unknown>, number]>}
 */
const calls = {
  getJobs: ['wait', async () => assert.equal((await queue.getJobs(['waiting'])).length, total), total],
  drain: ['wait', () => queue.drain(), 0],
  clean: ['completed', () => queue.clean(0, 0, 'completed'), 0],
  cleanWaiting: ['wait', () => queue.clean(0, 0, 'wait'), 0],
  removeOnComplete: ['completed', completeOne, 10],
  retryJobs: ['failed', () => queue.retryJobs(), 0],
  promoteJobs: ['delayed', () => queue.promoteJobs(), 0],
  obliterate: ['wait', () => queue.obliterate(), 0],
  flow: ['wait', addFlow, total + Math.ceil(total / 5)],
};

/** @type {Record<string, number>} */
const durations = {};
for (const name of chosen.length > 0 ? chosen : Object.keys(calls)) {
  const [state, call, remaining] = calls[name];
  await redis.flushdb();
  await fill(state);
  const started = performance.now();
  await call();
  durations[name] = performance.now() - started;
  assert.equal(await queue.getJobCountByTypes(state), remaining, name);
}
await redis.flushdb();
await Promise.all([queue.close(), redis.quit()]);
console.log(JSON.stringify(durations));
