// Runs the code of step 5 in docs/platforms.md.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import memory from '../../lib/memory.js';

const require = createRequire(import.meta.url);
const guide = fs.readFileSync(new URL('../../../../docs/platforms.md', import.meta.url), 'utf8');
const [host, before, after] = guide.split(/^## [56]\./m)[1].match(/(^ {4}.*\n)+/gm) ?? [];
const AsyncFunction = Object.getPrototypeOf(async () => {}).constructor;
const keys = Array.from({ length: 1000 }, (_, i) => `key:${i}`);

async function invoke(handler) {
  const kv = memory.createMemoryKv();
  const [sandbox, ipc] = [new EventEmitter(), new EventEmitter()];
  sandbox.on('kv_to_guest', (message) => setImmediate(() => ipc.emit('kv_to_guest', message)));
  for (const event of ['kv_to_host', 'execute_end']) {
    ipc.on(event, (message) => setImmediate(() => sandbox.emit(event, message)));
  }
  const ended = new AsyncFunction('require', 'store', 'projectId', 'sandbox', `${host} await session.closed;`)(
    require, { project: () => kv }, 'shop', sandbox,
  );
  await new AsyncFunction('require', 'ipc', 'handler', `${before} await handler(kv); ${after}`)(require, ipc, handler);
  ipc.emit('execute_end');
  await ended;
  return kv.getMany(keys);
}

test('a function awaits a thousand writes', async () => {
  assert.deepEqual(await invoke((kv) => Promise.all(keys.map((key) => kv.set(key, key)))), keys);
});

test('a function returns before its writes are sent', async () => {
  assert.deepEqual(await invoke((kv) => keys.forEach((key) => kv.set(key, key))), keys);
});

test('a call that is aborted in the queue does not delay the end', async () => {
  const stored = await invoke(async (kv) => {
    const controller = new AbortController();
    keys.forEach((key) => kv.set(key, key));
    const aborted = kv.set(keys[0], 'late', 0, { signal: controller.signal });
    controller.abort();
    await assert.rejects(aborted, { name: 'AbortError' });
  });
  assert.deepEqual(stored, keys);
});
