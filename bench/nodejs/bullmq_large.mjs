// Times calls of BullMQ and Bull Board on a large backlog, and checks their effects. It clears the
// database.
//
//     node bullmq_large.mjs PORT JOBS [CALL | GROUP ...]      prints {CALL: MILLISECONDS}
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createRequire } from 'node:module';

const require = createRequire(new URL('../../tests/jobs/package.json', import.meta.url));
const { FlowProducer, Queue, Worker } = require('bullmq');
const Redis = require('ioredis');

const [, , port, jobs, ...chosen] = process.argv;
const total = Number(jobs);
const children = Math.ceil(total / 5);
const connection = { host: '127.0.0.1', port: Number(port) };
const redis = new Redis(connection);
const queue = new Queue('large', { connection });

// ---- backlogs ----

// Stores jobs as BullMQ does, which is much faster than running them.
const STORE_JOBS = `
  local prefix, state, kind = ARGV[1], ARGV[2], ARGV[3]
  local ids, scored = {}, {}
  local padding = kind == 'large' and ('x'):rep(2000) or ''
  local function store(id, ...)
    redis.call('HSET', prefix .. id, 'name', 'job', 'data', string.format('"%-99s%s"', id, padding), 'opts', '{}',
               'timestamp', 1, 'delay', 0, 'priority', 0, ...)
  end
  for i = ARGV[4], ARGV[5] do
    local id = kind == 'flows' and redis.sha1hex(i) or 'job-' .. i
    if kind == 'deduplicated' then
      local other = redis.sha1hex(i):sub(1, 16)
      store(id, 'deid', other)
      redis.call('SET', prefix .. 'de:' .. other, id)
    elseif kind == 'children' or kind == 'flows' then
      local parent = kind == 'flows' and redis.sha1hex(-math.ceil(i / 10)) or 'parent'
      store(id, 'parentKey', prefix .. parent)
      store(parent)
      redis.call('SADD', prefix .. parent .. ':dependencies', prefix .. id)
      redis.call('ZADD', prefix .. 'waiting-children', 1, parent)
    elseif kind == 'schedulers' then
      store('repeat:' .. id, 'every', 1000)
    elseif kind ~= 'members' then
      store(id)
    end
    table.insert(ids, id)
    table.insert(scored, i)
    table.insert(scored, id)
  end
  if kind == 'orphans' then return end
  if state == 'wait' or state == 'active' then return redis.call('LPUSH', prefix .. state, unpack(ids)) end
  return redis.call('ZADD', prefix .. state, unpack(scored))`;

/** @typedef {{state: string, kind?: string, count?: number}} Backlog */

/** @param {Backlog} backlog */
async function fill({ state, kind = 'plain', count = total }) {
  await redis.flushdb();
  for (let first = 1; first <= count; first += 2000) {
    await redis.eval(STORE_JOBS, 0, queue.toKey(''), state, kind, first, Math.min(first + 1999, count));
  }
}

// ---- calls ----

/** @param {Promise<unknown[]>} list */
async function returnsAll(list) {
  assert.equal((await list).length, total);
}

/** @param {'completed' | 'failed'} outcome */
async function finishOne(outcome) {
  const options = { connection, removeOnComplete: { count: 10 }, removeOnFail: { count: 10 } };
  const worker = new Worker(queue.name, async () => assert.equal(outcome, 'completed'), options);
  worker.on('failed', () => assert.equal(outcome, 'failed', 'the job ran, but is recorded as failed'));
  await Promise.all([once(worker, outcome), queue.add('job', {})]);
  await worker.close(true);
}

async function addFlow() {
  const flows = new FlowProducer({ connection });
  const job = { name: 'job', queueName: queue.name };
  const parent = await flows.add({ ...job, children: new Array(children).fill(job) });
  await flows.close();
  return parent.job.id;
}

async function getDependencies() {
  const { jobs } = await queue.getDependencies('parent', 'pending', total - 100, total - 1);
  assert.equal(jobs.length, 100);
}

/** A sliding-window rate limiter drops all but its ten latest requests. */
function trimWindow() {
  const script = "redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, ARGV[1]) return redis.call('ZCARD', KEYS[1])";
  return redis.eval(script, 1, queue.toKey('completed'), 5 * total);
}

async function addAndProcess() {
  const worker = new Worker(queue.name, null, { connection });
  await Promise.all(Array.from({ length: 50 }, async () => {
    for (let i = 0; i < 20; i++) {
      await queue.add('job', {});
      await (await worker.getNextJob('token')).moveToCompleted('done', 'token', false);
    }
  }));
  await worker.close(true);
  assert.equal(await queue.getCompletedCount(), 1000);
}

/** These calls count or search the backlog, or change one job in it. */
async function inspect() {
  await queue.pause();
  await queue.resume();
  await returnsAll(queue.getRanges(['waiting'], 0, -1));
  assert.equal(await queue.count(), total);
  assert.deepEqual(await queue.getCountsPerPriority([0]), { 0: total });
  assert.match(await queue.exportPrometheusMetrics(), new RegExp(`"waiting"} ${total}`));
  assert.equal(await queue.getJobState('job-1'), 'waiting');
  await queue.updateJobProgress('job-1', 50);
  assert.equal(await queue.addJobLog('job-1', 'a line'), 1);
  assert.equal(await queue.remove('job-1'), 1);
  await (await queue.getJob('job-2')).changePriority({ priority: 1 });
  await queue.upsertJobScheduler('yearly', { pattern: '0 0 1 1 *' });
  assert.ok(await queue.removeJobScheduler('yearly'));
  await queue.trimEvents(1);
}

/**
 * Loads the queue's page in Bull Board, and sends the requests of these buttons.
 * @param {...string} buttons
 */
async function press(...buttons) {
  const { BullMQAdapter } = require('@bull-board/api/bullMQAdapter');
  const serverAdapter = new (require('@bull-board/express').ExpressAdapter)();
  require('@bull-board/api').createBullBoard({ queues: [new BullMQAdapter(queue)], serverAdapter });
  const server = serverAdapter.getRouter().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const reads = ['redis/stats', `queues?activeQueue=${queue.name}&status=latest`];
  for (const path of [...reads, ...buttons.map((button) => `queues/${queue.name}/${button}`)]) {
    const method = reads.includes(path) ? 'GET' : 'PUT';
    const response = await fetch(`http://127.0.0.1:${server.address().port}/api/${path}`, { method });
    assert.ok(response.ok, `${path}: ${await response.text()}`);
  }
  server.close();
}

/**
 * Each call has its backlog, its function, and the number of jobs that remain in the backlog's state.
 * @type {Record<string, Record<string, [Backlog, () => Promise<unknown>, number]>>}
 */
const groups = {
  common: {
    getJobs: [{ state: 'wait' }, () => returnsAll(queue.getJobs(['waiting'])), total],
    drain: [{ state: 'wait' }, () => queue.drain(), 0],
    clean: [{ state: 'completed' }, () => queue.clean(0, 0, 'completed'), 0],
    cleanWaiting: [{ state: 'wait' }, () => queue.clean(0, 0, 'wait'), 0],
    removeOnComplete: [{ state: 'completed' }, () => finishOne('completed'), 10],
    retryJobs: [{ state: 'failed' }, () => queue.retryJobs(), 0],
    promoteJobs: [{ state: 'delayed' }, () => queue.promoteJobs(), 0],
    obliterate: [{ state: 'wait' }, () => queue.obliterate(), 0],
    flow: [{ state: 'wait', count: 0 }, addFlow, children],
    trim: [{ state: 'completed', kind: 'members', count: 5 * total + 10 }, trimWindow, 10],
  },
  other: {
    inspect: [{ state: 'wait' }, inspect, total - 2],
    addBulk: [{ state: 'wait', count: 0 }, () => queue.addBulk(new Array(total).fill({ name: 'job' })), total],
    getFailed: [{ state: 'failed' }, () => returnsAll(queue.getFailed()), total],
    getJobSchedulers: [{ state: 'repeat', kind: 'schedulers' }, () => returnsAll(queue.getJobSchedulers()), total],
    getDependencies: [{ state: 'wait', kind: 'children' }, getDependencies, total],
    drainDelayed: [{ state: 'delayed' }, () => queue.drain(true), 0],
    drainDeduplicated: [{ state: 'wait', kind: 'deduplicated' }, () => queue.drain(), 0],
    drainChildren: [{ state: 'wait', kind: 'children' }, () => queue.drain(), 0],
    drainFlows: [{ state: 'wait', kind: 'flows' }, () => queue.drain(), 0],
    removeParent: [{ state: 'wait', kind: 'children', count: children }, () => queue.remove('parent'), 0],
    removeFlow: [{ state: 'wait', count: 0 }, async () => queue.remove(await addFlow()), 0],
    cleanActive: [{ state: 'active' }, () => queue.clean(0, 0, 'active'), 0],
    cleanLargeJobs: [{ state: 'wait', kind: 'large' }, () => queue.clean(0, 0, 'wait'), 0],
    cleanDeduplicated: [{ state: 'wait', kind: 'deduplicated' }, () => queue.clean(0, 0, 'wait'), 0],
    cleanChildren: [{ state: 'wait', kind: 'children' }, () => queue.clean(0, 0, 'wait'), 0],
    cleanFlows: [{ state: 'wait', kind: 'flows' }, () => queue.clean(0, 0, 'wait'), 0],
    cleanPrioritized: [{ state: 'prioritized' }, () => queue.clean(0, 0, 'prioritized'), 0],
    removeOnFail: [{ state: 'failed' }, () => finishOne('failed'), 10],
    removeOrphanedJobs: [{ state: 'wait', kind: 'orphans' }, async () => assert.equal(await queue.removeOrphanedJobs(), total), 0],
    findNoOrphans: [{ state: 'wait' }, async () => assert.equal(await queue.removeOrphanedJobs(), 0), total],
    addAndProcess: [{ state: 'wait', count: 10 * total }, addAndProcess, 10 * total],
  },
  board: {
    boardEmpty: [{ state: 'wait' }, () => press('pause', 'resume', 'job-1/clean', 'empty'), 0],
    boardClean: [{ state: 'delayed' }, () => press('job-1/promote', 'clean/delayed'), 0],
    boardRetry: [{ state: 'failed' }, () => press('job-1/retry', 'retry/failed'), 0],
    boardPromote: [{ state: 'delayed' }, () => press('promote'), 0],
    boardObliterate: [{ state: 'completed' }, () => press('pause', 'obliterate'), 0],
  },
};

const calls = Object.assign({}, ...Object.values(groups));
/** @type {Record<string, number>} */
const durations = {};
for (const word of chosen.length > 0 ? chosen : ['common']) {
  for (const name of word in groups ? Object.keys(groups[word]) : [word]) {
    const [backlog, call, remaining] = calls[name];
    await fill(backlog);
    console.error(`calling ${name}`);
    const started = performance.now();
    await call();
    durations[name] = performance.now() - started;
    assert.equal(await queue.getJobCountByTypes(backlog.state), remaining, name);
  }
}
await redis.flushdb();
await Promise.all([queue.close(), redis.quit()]);
console.log(JSON.stringify(durations));
