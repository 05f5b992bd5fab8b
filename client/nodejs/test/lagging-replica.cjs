// The only running node has missed the creation of the project `new`. Follower reads must report an outage, not a denial.
'use strict';

const assert = require('node:assert/strict');
const { connect } = require('invoke-kv');

connect({ nodes: [process.argv[2]], user: 'service', secret: process.argv[3], timeout: 30000 }).then(async (store) => {
  await Promise.all(/** @type {const} */ (['session', 'eventual']).map((consistency) =>
    assert.rejects(store.project('new', { consistency, timeout: 3000 }).get('key'), { retryable: true })));
  await store.close();
});
