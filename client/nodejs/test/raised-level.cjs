// A store that was opened below feature level 8 keeps the order of calls after the level is raised.
//
//   node raised-level.cjs ADDRESS URL
'use strict';

const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { MessageChannel } = require('node:worker_threads');
const { connect } = require('invoke-kv');
const { connectGuest } = require('invoke-kv/guest');
const { serveKv } = require('invoke-kv/host');

const LARGE = 'x'.repeat(900000);
const [address, url] = process.argv.slice(2);
const stores = [];
const ports = [];

// Returns a store that has just learned that the cluster keeps no order.
async function openStore(node, timeout = 30000) {
  const store = await connect({ nodes: [node], timeout });
  stores.push(store);
  const kv = store.project('raised', { create: true, timeout: 30000 });
  await Promise.all([kv.set('key', 1), kv.set('key', 2), kv.get('key')]);
  return store;
}

const strictHandle = async (store) => store.project('raised', { strictOrder: true });

function strictGuest(store) {
  const { port1, port2 } = new MessageChannel();
  ports.push(port1);
  serveKv(store.project('raised'), port1);
  return connectGuest(port2, { strictOrder: true });
}

async function checkOrder(kv, name) {
  for (let i = 0; i < 3; i++) {
    const results = await Promise.all([kv.set('key', LARGE), kv.delete('key'), kv.has('key')]);
    assert.deepEqual([...results, await kv.has('key')], [undefined, true, false, false], name);
  }
}

async function main() {
  const cases = [address, url].flatMap((node) => [strictHandle, strictGuest].map((strictKv) => ({ node, strictKv })));
  await Promise.all(cases.map(async ({ node, strictKv }) => {
    const store = await openStore(node, 5000);
    const calls = [(kv) => kv.set('key', 3), (kv) => kv.update('key', () => 3)];
    await Promise.all(calls.map((call) => assert.rejects(strictKv(store).then(call), { code: 'UNSUPPORTED' })));
    assert.notEqual(await store.project('raised').get('key'), 3);
  }));
  const plain = await openStore(address);
  const opened = await Promise.all(cases.map(({ node }) => openStore(node)));
  await plain.command(['CLUSTER', 'LEVEL', 'RAISE', '8']);
  const expired = sleep(10100); // Without strictOrder, the addon trusts the cluster's earlier answer for 10 seconds.
  for (const [i, { node, strictKv }] of cases.entries()) {
    await checkOrder(await strictKv(opened[i]), `${strictKv.name} at ${node}`);
  }
  await expired;
  await checkOrder(plain.project('raised'), 'without strictOrder');
  ports.forEach((port) => port.close());
  await Promise.all(stores.map((store) => store.close()));
}

main();
