// The tenants' functions, which run in sandboxes. They only make calls; checker.js judges the results.
//
// All projects have the keys "owner" and "value". Those values, and all other keys, contain the name of their owner.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');

/**
 * @typedef {object} Context
 * @property {import('../../client/nodejs/lib/index.js').Kv} kv
 * @property {string} owner the project's name and generation
 * @property {number} id unique in the run
 * @property {number[]} receipts the IDs of the payments that were not acknowledged
 * @property {(op: string, call: Promise<unknown>) => Promise<boolean>} record resolves to whether the call succeeded
 */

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

/** @type {Record<string, (context: Context) => Promise<unknown>>} */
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

  async order({ kv, owner, id, record }) {
    const key = `${owner}:order:${id}`;
    await times(6, (i) => record('unawaited', i % 2 ? kv.incr(key) : kv.atomic().sum(key, 1).get(key).commit().then(({ entries }) => entries.get(key)?.value)));
    await record('delete', kv.delete(key));
  },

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

  burst: ({ kv, record }) => times(32, () => record('get', kv.get('owner', { timeout: 1000 }))),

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
    const totals = kv.getMany(['incr', 'update', 'pay', ...receipts].map((name) => `${owner}:${name}`));
    return Promise.all([record('totals', totals), record('keys', collect(kv.list())), readValue(context)]);
  },
};
