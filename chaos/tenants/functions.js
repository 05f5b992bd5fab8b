// The tenants' functions, which run in sandboxes. They only make calls; checker.js judges the results.
//
// All projects have the keys "owner" and "value". Those values, and all other keys, contain the name of their owner.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { planSteps, runStep } = require('./order.js');
const { COUNTERS } = require('./tenant.js');

/**
 * @typedef {object} Context
 * @property {import('../../client/nodejs/lib/index.js').Kv} kv
 * @property {string} owner the project's name and generation
 * @property {number} id unique in the run
 * @property {number[]} receipts the IDs of the payments that were not acknowledged
 * @property {(op: string, call: Promise<unknown>, details?: import('./checker.js').Details) => Promise<boolean>} record
 *   resolves to whether the call succeeded
 */

const YEAR_MS = 365 * 86400000; // longer than any jump of a clock
const HANDOVER_MS = 30000;
const FAILING_SCRIPT = 'return redis.error_reply("ERR raised by " .. redis.call("GET", KEYS[1]))';

/** @type {(count: number, call: (i: number) => Promise<unknown>) => Promise<unknown>} */
const times = (count, call) => Promise.all(Array.from({ length: count }, (_, i) => call(i)));

/** @param {Context} context */
const readValue = ({ kv, record }) => record('get', kv.get('value').then((value) => String(value).trim()));

/** @param {AsyncIterable<string>} list */
async function collect(list) {
  const keys = [];
  for await (const key of list) {
    keys.push(key);
  }
  return keys;
}

/**
 * Only the lock protects this counter. A holder that has lost the lock writes nothing.
 * @type {(context: Context, op: string, options: { wait?: number }) => Promise<void>}
 */
async function countUnderLock({ kv, owner, record }, op, options) {
  const locking = kv.lock(`${owner}:lock`, { ttl: 5000, ...options });
  if (await record(op, locking.then(({ number }) => number))) {
    const lock = await locking;
    const key = `${owner}:locked`;
    await record('locked', kv.get(key).then(async (old) => {
      const { ok } = await kv.atomic().check(lock).set(key, (old ?? 0) + 1).commit();
      return ok ? (old ?? 0) + 1 : undefined;
    }));
    await record('unlock', lock.unlock());
  }
}

/** @type {Record<string, (context: Context) => unknown>} */
module.exports = {
  seed: ({ kv, owner, record }) => record('set', kv.setMany({ owner, value: owner })),

  read: (context) => Promise.all([context.record('get', context.kv.get('owner')), readValue(context)]),

  async write(context) {
    const { kv, owner, id, record } = context;
    await record('set', kv.set('value', owner.padEnd(id % 97 === 0 ? 70000 : 300)));
    await readValue(context);
  },

  count: ({ kv, owner, record }) => times(2, () => Promise.all([
    record('incr', kv.incr(`${owner}:incr`)),
    record('update', kv.update(`${owner}:update`, (n) => (n ?? 0) + 1)),
  ])),

  // The receipt settles an unknown outcome, so this counter has exactly one correct value.
  pay: ({ kv, owner, id, record }) => record('pay', kv.atomic().sum(`${owner}:pay`, 1).sum(`${owner}:${id}`, 1).commit().then(() => id)),

  // This function returns before any of its calls has finished.
  order({ kv, owner, id, record }) {
    planSteps(`${owner}:order:${id}:`, id).forEach((step) => record('unawaited', runStep(kv, step), { step }));
  },

  // Only the shorter TTL can create the counter, and the longer one must not replace it.
  async limit({ kv, owner, record }) {
    const key = `${owner}:limit`;
    if (await record('limit', kv.incr(key, 1, YEAR_MS))) {
      await record('limit', kv.incr(key, 1, 10 * YEAR_MS));
      await record('ttl', kv.ttl(key).then((ms) => ms !== null && ms <= YEAR_MS), { expected: true });
    }
  },

  // Invocations that start at about the same time share a key. It is never deleted, so its first value must stay.
  async cache({ kv, owner, id, record }) {
    const key = `${owner}:cache:${id >> 6}`;
    const failure = new Error('the loader failed');
    const load = async () => {
      await sleep(id % 50);
      return id % 4 === 0 ? Promise.reject(failure) : `${owner}:${id}`;
    };
    await record('getOrSet', kv.getOrSet(key, load).catch((error) => (error === failure ? undefined : Promise.reject(error))), { key });
    await record('cached', kv.get(key).then((value) => value ?? undefined), { key });
    // A deletion during the load must keep the loaded value from being stored.
    const own = `${owner}:invalidated:${id}:`;
    const calls = [kv.getOrSet(own, () => sleep(id % 50, 1)), id % 2 === 0 ? kv.delete(own) : kv.deletePrefix(own)];
    await record('invalidated', Promise.all(calls).then(() => kv.has(own)), { expected: false });
  },

  // One invocation in 64 has enough keys to need several steps. The key that equals the stem must survive.
  async prefix({ kv, owner, id, record }) {
    const stem = `${owner}:prefix:${id}`;
    const keys = Array.from({ length: id % 64 === 0 ? 1100 : 5 }, (_, i) => `${stem}:${i}`);
    if (await record('set', kv.setMany(new Map([stem, ...keys].map((key) => [key, 1]))))) {
      await record('count', kv.count(`${stem}:`), { expected: keys.length });
      if (await record('deletePrefix', kv.deletePrefix(`${stem}:`), { expected: keys.length })) {
        await record('count', kv.count(`${stem}:`), { expected: 0 });
        await record('delete', kv.delete(stem), { expected: true });
        // An unawaited deletion must follow the write before it, and spare the write after it.
        const [before, after] = keys;
        const calls = [kv.set(before, 2), kv.deletePrefix(`${stem}:`), kv.set(after, 3)];
        await record('spared', Promise.all(calls).then(() => kv.getMany([before, after])), { expected: [null, 3] });
        await record('delete', kv.delete(after));
      }
    }
  },

  lock: (context) => countUnderLock(context, 'lock', {}),

  // On the healed cluster, every waiter must get the lock, so the checker does not accept LOCKED from this call.
  handover: (context) => countUnderLock(context, 'handover', { wait: HANDOVER_MS }),

  raise: ({ kv, record }) => record('raise', kv.command(['EVAL', FAILING_SCRIPT, 1, 'owner'])),

  // A watch that silently misses the write never ends, which fails the run.
  async watch({ kv, owner, id, record }) {
    const key = `${owner}:event:${id}`;
    const watch = kv.watch();
    /** @type {string[]} */
    const keys = [];
    const follow = async (/** @type {(value?: unknown) => void} */ onReported) => {
      for await (const event of watch) {
        if (event.type === 'change' && event.kind !== 'clear') {
          keys.push(event.key);
        }
        if (event.type === 'gap' || keys.at(-1) === key) {
          onReported();
        }
      }
    };
    const reported = new Promise((resolve) => void record('watch', follow(resolve)).then(resolve));
    if (await record('set', kv.set(key, 1))) {
      await Promise.all([reported, sleep(id % 2000)]);
      await record('delete', kv.delete(key));
    }
    watch.close();
    if (keys.length > 0) {
      await record('events', Promise.resolve(keys));
    }
  },

  fill: ({ kv, owner, record }) => record('set', kv.set(`${owner}:large`, owner.padEnd(200000))),

  // The keys differ, because the calls on one key would share a request and stay below the rate limit.
  async burst({ kv, owner, record }) {
    const keys = Array.from({ length: 32 }, (_, i) => `${owner}:burst:${i}`);
    if (await record('set', kv.setMany(new Map(keys.map((key) => [key, owner]))))) {
      await Promise.all(keys.map((key) => record('get', kv.get(key, { timeout: 1000 }))));
    }
  },

  spin: ({ kv, record }) => times(2, () => record('spin', kv.command(['EVAL', 'while true do end', 0]))),

  async download(context) {
    await context.record('set', context.kv.set('value', context.owner.padEnd(1 << 19)));
    await times(16, () => readValue(context));
  },

  async union({ kv, owner, record }) {
    await record('zadd', kv.command(['ZADD', `${owner}:set`, ...Array.from({ length: 4000 }, (_, i) => i >> 1)]));
    await times(8, () => record('union', kv.command(['ZUNIONSTORE', `${owner}:copy`, 1, `${owner}:set`])));
  },

  audit(context) {
    const { kv, owner, receipts, record } = context;
    const totals = kv.getMany([...COUNTERS, 'pay', ...receipts].map((name) => `${owner}:${name}`));
    return Promise.all([record('totals', totals), record('keys', collect(kv.list())), readValue(context)]);
  },
};
