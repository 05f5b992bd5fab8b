import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import memory from '../../lib/memory.js';

test('a renewal gives up before a fast cluster clock can expire the lock', async (t) => {
  const ttl = 3000;
  const kv = /** @type {any} */ (memory).createMemoryKv();
  const lock = await kv.lock('lock', { ttl });
  const { mock } = t.mock.method(Object.getPrototypeOf(kv.atomic()), 'commit');
  while (mock.callCount() === 0) {
    await sleep(50);
  }
  const { timeout } = /** @type {any} */ (mock.calls[0].arguments[0]);
  assert.ok(ttl / 3 + timeout <= 0.993 * ttl, `the renewal may take ${timeout} ms`);
  await lock.unlock();
});
