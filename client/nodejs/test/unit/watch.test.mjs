// Watches that start or end while no node answers.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import errors from '../../lib/errors.js';
import { Kv } from '../../lib/kv.js';
import { MemoryLink } from '../../lib/memory-link.js';
import { WatchGate } from '../../lib/watch-gate.js';

test('a watch of some keys ends as it was told to, whatever its reads say', async () => {
  const link = new MemoryLink('p', undefined, Date.now);
  const kv = /** @type {any} */ (new Kv(link, 0, 'p', 0));
  link.add = () => {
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

test('a request waits only for the earlier watches of its project', () => {
  const gate = new WatchGate(() => assert.fail('no watch is overtaken'));
  const sent = [];
  for (const number of [1, 2]) {
    gate.add(number, 'p');
    gate.delay('p', 1000, () => sent.push(number));
  }
  assert.deepEqual([gate.blocks('p'), gate.blocks('other'), sent.length], [true, false, 0]);
  gate.remove(1);
  assert.deepEqual(sent, [1]);
  gate.remove(2);
  assert.deepEqual([sent, gate.blocks('p')], [[1, 2], false]);
});

test('a request overtakes a watch that does not start', async () => {
  const overtaken = [];
  const gate = new WatchGate((number) => overtaken.push(number));
  gate.add(7, 'p');
  const timeout = await new Promise((resolve) => gate.delay('p', 20, resolve));
  assert.ok(timeout >= 10);
  assert.deepEqual([overtaken, gate.blocks('p')], [[7], false]);
});
