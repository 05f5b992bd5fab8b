// Watches that end while no node answers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import errors from '../../lib/errors.js';
import { createMemoryKv } from '../../lib/memory.mjs';

test('a watch of some keys ends as it was told to, whatever its reads say', async () => {
  const kv = createMemoryKv();
  kv.getVersioned = async () => {
    throw new errors.KvError('TIMEOUT', 'no answer', true);
  };
  const closed = kv.watch(['a']);
  const end = closed.next();
  const controller = new AbortController();
  const aborted = kv.watch(['a'], { signal: controller.signal }).next();
  setTimeout(() => {
    closed.close();
    controller.abort(new Error('enough'));
  }, 20);
  await assert.rejects(aborted, { message: 'enough' });
  assert.deepEqual(await end, { value: undefined, done: true });
});
