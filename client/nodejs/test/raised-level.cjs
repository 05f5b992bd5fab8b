// A store that was opened below feature level 8 keeps the order of calls after the level is raised.
'use strict';

const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { connect } = require('invoke-kv');

async function main() {
  const store = await connect({ nodes: [process.argv[2]], timeout: 30000 });
  const kv = store.project('raised', { create: true });
  await Promise.all([kv.set('key', 1), kv.set('key', 2)]);
  const strict = store.project('raised', { strictOrder: true });
  await Promise.all([strict.set('key', 3), strict.update('key', () => 4)].map((call) => assert.rejects(call, { code: 'UNSUPPORTED' })));
  assert.notEqual(await kv.get('key'), 3);
  await store.command(['CLUSTER', 'LEVEL', 'RAISE', '8']);
  await sleep(10100); // The store trusts the cluster's earlier answer for 10 seconds.
  const results = await Promise.all([kv.set('key', 'x'.repeat(900000)), kv.delete('key'), kv.has('key')]);
  assert.deepEqual([...results, await kv.has('key')], [undefined, true, false, false]);
  assert.equal(await strict.incr('key'), 1);
  await store.close();
}

main();
