// Uses a package from before collections on a project that has them. The arguments are its lib/ and a node's URL.
'use strict';

const assert = require('node:assert/strict');

async function main([lib, ...nodes]) {
  const { collect } = await import('./core/eventually.mjs');
  const store = await require(`${lib}/fetch.js`).connect({ nodes, timeout: 60000 });
  const kv = store.project('shop');
  const [changes, entries] = [kv.watch('', { values: true }), kv.watch(['h'])];
  await entries.next();
  await kv.command(['HSET', 'h', 'f', 'v']);
  await kv.command(['QADD', 'q', 'x']);
  await kv.set('s', 1);
  assert.ok((await entries.next()).value[0].version > 0);
  const seen = [];
  for await (const { type, key, value } of changes) {
    if (type === 'change' && seen.push([key, value]) === 3) {
      break;
    }
  }
  assert.deepEqual(seen, [['h', null], ['q', null], ['s', 1]]);
  for (const order of [{}, { start: '' }]) {
    assert.deepEqual(await collect(kv.list('', order)), ['h', 'q', 's']);
    assert.deepEqual(await collect(kv.list('', { ...order, values: true })), [['s', 1]]);
  }
  await assert.rejects(kv.get('h'), { code: 'REFUSED', message: /^WRONGTYPE/ });
  assert.deepEqual([await kv.has('h'), await kv.delete('h'), await kv.clear(), await kv.has('q')], [true, true, undefined, false]);
  await store.close();
}

void main(/** @type {any} */ (process.argv.slice(2)));
