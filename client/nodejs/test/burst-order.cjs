// Many projects send more unawaited writes than fit in the node's memory. Each project must keep its order.
'use strict';

const assert = require('node:assert/strict');
const { connect } = require('invoke-kv');

connect({ nodes: [process.argv[2]], timeout: 60000 }).then(async (store) => {
  const value = 'x'.repeat(100000);
  await Promise.all(Array.from({ length: 200 }, async (_, i) => {
    const kv = store.project(`p${i}`);
    assert.deepEqual(await Promise.all([1, 2, 3].map(() => kv.command(['RPUSH', 'list', value]))), [1, 2, 3]);
  }));
  await store.close();
});
