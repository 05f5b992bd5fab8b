// Measures unawaited calls of one handle, which keep their order on each key.
//
//   node bench/nodejs/burst.mjs NODES [PACKAGE]
//
// NODES are client addresses or HTTP URLs of a cluster without authentication. PACKAGE is the folder of the package.
import { createRequire } from 'node:module';
import path from 'node:path';
import { MessageChannel } from 'node:worker_threads';

const CALLS = 1000;
const ROUNDS = 9;
const [nodes, folder = path.join(import.meta.dirname, '../../client/nodejs')] = process.argv.slice(2);
const load = (/** @type {string} */ name) => createRequire(import.meta.url)(path.resolve(folder, 'lib', name));

/** @type {Record<string, (kv: any, i: number) => Promise<unknown>>} */
const BURSTS = {
  'set, one key': (kv, i) => kv.set('one', i),
  'incr, one key': (kv) => kv.incr('one'),
  'get, one key': (kv) => kv.get('one'),
  'atomic, one key': (kv) => kv.atomic().sum('one', 1).commit(),
  'set and getVersioned, one key': (kv, i) => (i % 2 ? kv.getVersioned('one') : kv.set('one', i)),
  'atomic, two of ten keys': (kv, i) => kv.atomic().sum(`n:${i % 10}`, 1).sum(`n:${(i * 7 + (i >> 3)) % 10}`, -1).commit(),
  'script, one key': (kv) => kv.command(['EVAL', "return redis.call('INCR', KEYS[1])", 1, 'one']),
  'incr with a ttl, one key': (kv) => kv.incr('limit', 1, 60000),
  'set and listPage': (kv, i) => (i % 2 ? kv.listPage('key:', '0', 10) : kv.set(`key:${i}`, i)),
  'setMany, two of ten keys': (kv, i) => kv.setMany({ [`key:${i % 10}`]: i, [`key:${(i * 7 + (i >> 3)) % 10}`]: i }),
  'set, many keys': (kv, i) => kv.set(`key:${i}`, i),
  'get, many keys': (kv, i) => kv.get(`key:${i}`),
};

const store = await load('index.js').connect({ nodes, timeout: 60000 });
const { port1, port2 } = new MessageChannel();
load('host.js').serveKv(store.project('burst'), port1);
for (const [handle, kv] of [['store', store.project('burst')], ['guest', await load('guest.js').connectGuest(port2)]]) {
  for (const [name, call] of Object.entries(BURSTS)) {
    const rates = [];
    while (rates.length < (handle === 'store' ? ROUNDS : ROUNDS / 3)) {
      const began = performance.now();
      await Promise.all(Array.from({ length: CALLS }, (_, i) => call(kv, i)));
      rates.push((1000 * CALLS) / (performance.now() - began));
    }
    console.log(`${handle}, ${name}: ${Math.round(rates.sort((a, b) => a - b)[rates.length >> 1])} calls/s`);
  }
}
port1.close();
await store.close();
