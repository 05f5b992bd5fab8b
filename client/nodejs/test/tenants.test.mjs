// Projects that share a store do not affect each other, and a process that stands still loses no reply.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { Worker } from 'node:worker_threads';
import { createStore } from 'invoke-kv/fetch';
import { open, projectName, seeds } from './lib/store.mjs';

test('an array with holes does not disturb the other calls of its batch', async () => {
  const store = await open({ timeout: 60000 });
  const [careless, other] = [store.project(projectName()), store.project(projectName())];
  const withHole = (...items) => Object.assign(items, { length: items.length + 1 });
  await other.set('secret', 1);
  for (const call of [
    () => careless.command(withHole('SET', 'a')), () => careless.getMany(withHole('a')),
    () => careless.deleteMany(withHole('a')), () => store.command(withHole('ECHO')),
  ]) {
    const [, values] = await Promise.all([assert.rejects(call(), TypeError), other.getMany(['secret'])]);
    assert.deepEqual(values, [1]);
  }
});

test('a flood of events causes a gap only in its own watches', async () => {
  const store = await open({ timeout: 60000 });
  const [busy, quiet] = [projectName(), projectName()];
  const watches = [quiet, ...Array(30).fill(busy)].map((name) => store.project(name).watch());
  await Promise.all(watches.map((watch) => watch.next()));
  // This process takes no events from the addon while the child writes. The child's last watch ends after they were sent.
  execFileSync(process.execPath, ['--input-type=module', '-e', `
    const store = await (await import('invoke-kv')).connect({ nodes: '${seeds()}', timeout: 60000 });
    for (let i = 0; i < 50; i++) await store.project('${busy}').setMany(Array.from({ length: 100 }, (_, k) => ['k'.repeat(50) + k, i]));
    const kv = store.project('${quiet}');
    const watch = kv.watch();
    await kv.set('first', 1);
    for await (const { type } of watch) if (type === 'change') break;
  `]);
  await store.project(quiet).set('second', 1);
  for await (const event of watches[0]) {
    if (event.type === 'change' || event.type === 'gap') {
      assert.deepEqual([event.type, 'key' in event && event.key], ['change', 'first']);
      break;
    }
  }
  await store.close();
});

test('an HTTP reply that arrived while the thread stood still is not a timeout', async (context) => {
  // The server answers only after this thread has stopped.
  const isFrozen = new Int32Array(new SharedArrayBuffer(4));
  const server = new Worker(`
    const { parentPort, workerData } = require('node:worker_threads');
    const server = require('node:http').createServer((request, response) => {
      if (request.headers.authorization.includes('frozen')) {
        parentPort.postMessage('asked');
        Atomics.wait(workerData, 0, 0);
      }
      response.end(':1\\r\\n');
    }).listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port));
  `, { eval: true, workerData: isFrozen });
  context.after(() => server.terminate());
  const [port] = await once(server, 'message');
  const store = createStore({ nodes: `http://127.0.0.1:${port}`, exactlyOnce: false, timeout: 60000 });
  await store.project('warm').incr('n');
  const call = store.project('frozen').incr('n', 1, { timeout: 3000 });
  await once(server, 'message');
  await new Promise(setImmediate);
  Atomics.store(isFrozen, 0, 1);
  Atomics.notify(isFrozen, 0);
  Atomics.wait(isFrozen, 0, 1, 4000);
  assert.equal(await call, 1);
});
