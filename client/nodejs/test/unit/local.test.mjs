// What startLocal() refuses before it starts a server.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import local from '../../lib/local.js';

test('an option that it does not have', async () => {
  const message = 'startLocal() has no option confg; did you mean config?';
  await assert.rejects(local.startLocal(/** @type {any} */ ({ confg: { shards: 4 } })), { name: 'TypeError', message });
});
