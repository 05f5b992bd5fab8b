// Runs the code of steps 2 and 5 in docs/platforms.md.
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import memory from '../../lib/memory.js';

const require = createRequire(import.meta.url);
const guide = fs.readFileSync(new URL('../../../../docs/platforms.md', import.meta.url), 'utf8');
const blocksOf = (step) => guide.split(/^## \d\./m)[step].match(/(^ {4}.*\n)+/gm) ?? [];
const [, listen, stopListening, list, stopListing] = blocksOf(2);
const [host, close, before, after] = blocksOf(5);
const AsyncFunction = Object.getPrototypeOf(async () => {}).constructor;
const keys = Array.from({ length: 1000 }, (_, i) => `key:${i}`);

// The additions to Invoke's executeSandbox(). It resolves when the session has ended.
const execute = (kv, sandbox) => new AsyncFunction('require', 'store', 'projectId', 'sandbox', `
  ${listen} ${list} ${host}
  function cleanup() { ${stopListening} ${stopListing} ${close} }
  await session.closed;
`)(require, { project: () => kv }, 'shop', sandbox);

async function invoke(handler) {
  const kv = memory.createMemoryKv();
  const [sandbox, ipc] = [new EventEmitter(), new EventEmitter()];
  sandbox.on('kv_to_guest', (message) => setImmediate(() => ipc.emit('kv_to_guest', message)));
  for (const event of ['kv_to_host', 'execute_end']) {
    ipc.on(event, (message) => setImmediate(() => sandbox.emit(event, message)));
  }
  const ended = execute(kv, sandbox);
  await new AsyncFunction('require', 'ipc', 'handler', `${before} await handler(kv); ${after}`)(require, ipc, handler);
  ipc.emit('execute_end');
  await ended;
  return kv.getMany(keys);
}

test('each ending removes all listeners and drops late replies', async () => {
  for (const ending of ['execute_end', 'worker_error', 'kill', 'ready', 'exit']) {
    const sandbox = new EventEmitter();
    const ended = execute(memory.createMemoryKv(), sandbox);
    sandbox.emit('kv_list', { id: 'kv-1' });
    sandbox.emit(ending);
    assert.deepEqual(sandbox.eventNames(), []);
    const replies = [];
    sandbox.on('kv_result', (reply) => replies.push(reply));
    await Promise.all([ended, new Promise(setImmediate)]);
    assert.deepEqual(replies, []);
  }
});

test("the .NET SDK's List() gets keys or an error", async () => {
  const kv = memory.createMemoryKv();
  await kv.setMany({ 'user:2': 1, 'user:1': 1, other: 1 });
  const sandbox = new EventEmitter();
  void execute(kv, sandbox);
  const ask = async (prefix) => {
    const replied = once(sandbox, 'kv_result');
    sandbox.emit('kv_list', { id: 'kv-1', prefix });
    return (await replied)[0];
  };
  assert.deepEqual(await ask('user:'), { id: 'kv-1', value: ['user:1', 'user:2'] });
  assert.deepEqual(await ask(null), { id: 'kv-1', value: ['other', 'user:1', 'user:2'] });
  assert.match((await ask(7)).error, /string/);
  sandbox.emit('ready');
});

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
