// Uses a package from before eviction on a cache. The arguments are its lib/ and a node's URL.
'use strict';

const assert = require('node:assert/strict');

async function main(lib, nodes) {
  const store = await require(`${lib}/fetch.js`).connect({ nodes, timeout: 60000 });
  const kv = store.project('cache');
  const lock = await kv.lock('lock');
  await kv.set('victim', 1);
  const changes = kv.watch('victim');
  await changes.next();
  for (let i = 0; i < 200; i++) {
    await kv.set(`k${i}`, 'v'.repeat(1000));
  }
  for await (const { type, kind } of changes) {
    if (type === 'change') {
      assert.equal(kind, 'del');
      break;
    }
  }
  assert.equal(await lock.unlock(), true);
  await store.close();
}

main(process.argv[2], process.argv.slice(3));
