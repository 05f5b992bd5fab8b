// How calls wait with strictOrder. Time is simulated. auth-order.test.mjs checks their order on every transport.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { advance } from '../lib/simulated-time.mjs';

const { connectGuest } = await import('../../lib/guest.mjs');
const { serveKv } = await import('../../lib/host.mjs');
const { createMemoryKv } = await import('../../lib/memory.mjs');

const never = () => new Promise(() => {});
const outcomes = (calls) => Promise.all(calls.map((call) => call.then(() => 'done', (error) => error.code ?? error)));

async function pair() {
  const [near, far] = [new EventEmitter(), new EventEmitter()];
  const port = (own, other) => Object.assign(own, { postMessage: (message) => setImmediate(() => other.emit('message', message)) });
  const kv = createMemoryKv();
  const session = serveKv(kv, port(near, far));
  return { kv, session, guest: await connectGuest(port(far, near), { strictOrder: true }) };
}

test('a function or source that awaits its own key gets TIMEOUT, and the key stays usable', async () => {
  const kv = createMemoryKv({ strictOrder: true });
  const source = async function* () {
    yield String(await kv.getText('c'));
  };
  const calls = [kv.update('a', () => kv.get('a')), kv.getOrSet('b', () => kv.update('b', () => 1)), kv.setStream('c', source())];
  const refused = Promise.all(calls.map((call) => assert.rejects(call, { code: 'TIMEOUT', outcome: 'not-done', message: /strictOrder/ })));
  await advance(6000);
  await refused;
  assert.deepEqual(await kv.getMany(['a', 'b', 'c']), [null, null, null]);
});

test('a waiting call that is aborted has no effect, and does not let later calls overtake', async () => {
  const kv = createMemoryKv({ strictOrder: true });
  const [first, waiting] = [new AbortController(), new AbortController()];
  const { signal } = waiting;
  const head = outcomes([kv.update('a', never, null, { signal: first.signal })]);
  const aborted = outcomes([kv.set('a', 10, null, { signal }), kv.update('a', () => 20, null, { signal })]);
  let count;
  void kv.incr('a').then((value) => (count = value));
  waiting.abort('second');
  assert.deepEqual(await aborted, ['second', 'second']);
  await kv.set('other', 1);
  await advance(1000);
  assert.equal(count, undefined);
  first.abort('first');
  await advance(10);
  assert.deepEqual([await head, count], [['first'], 1]);
});

test('a call on a prefix delays only the keys with that prefix', async () => {
  const kv = createMemoryKv({ strictOrder: true });
  const abort = new AbortController();
  const calls = outcomes([kv.update('a:1', never, null, { signal: abort.signal }), kv.deletePrefix('a:'), kv.set('a:2', 1)]);
  assert.deepEqual(await Promise.all([kv.incr('b:1'), kv.count('b:')]), [1, 1]);
  abort.abort('aborted');
  assert.deepEqual([await calls, await kv.get('a:2')], [['aborted', 'done', 'done'], 1]);
});

test('waiting calls are limited', async () => {
  const kv = createMemoryKv({ strictOrder: true });
  const abort = new AbortController();
  const { signal } = abort;
  const text = 'x'.repeat(2 ** 20);
  const calls = outcomes([kv.getOrSet('a', never, null, { signal }), ...Array.from({ length: 256 }, () => kv.setText('a', text, null, { signal }))]);
  abort.abort('aborted');
  assert.deepEqual((await calls).slice(-2), ['aborted', 'BUSY']);
});

test('waiting for a lock delays no call', async () => {
  const kv = createMemoryKv({ strictOrder: true, values: 'rich' });
  const held = await kv.lock('lock');
  const next = kv.lock('lock', { wait: 60000 });
  assert.equal(await kv.has('lock'), true);
  await held.unlock();
  await advance(1000);
  await (await next).unlock();
});

test('drain() waits for waiting calls', async () => {
  const { kv, guest } = await pair();
  const load = () => new Promise((resolve) => setTimeout(resolve, 1000, 1));
  const calls = outcomes([guest.getOrSet('a', load), guest.update('a', (n) => n * 10), guest.incr('a')]);
  const drained = guest.drain().finally(guest.close);
  await advance(3000);
  assert.deepEqual([await drained, await calls, await kv.get('a')], [0, ['done', 'done', 'done'], 11]);
});

test('close() ends waiting calls at once, and the host runs the waiting writes', async () => {
  const { kv, guest, session } = await pair();
  void guest.setStream('a', { [Symbol.asyncIterator]: () => ({ next: never }) });
  const calls = outcomes([guest.get('a'), guest.update('a', () => 1), guest.set('a', 2)]);
  guest.close();
  assert.deepEqual(await calls, ['CLOSED', 'CLOSED', 'UNKNOWN_OUTCOME']);
  await session.closed;
  assert.equal(await kv.get('a'), 2);
});

test('the option must be a boolean', () => {
  assert.throws(() => createMemoryKv({ strictOrder: /** @type {any} */ ('yes') }), TypeError);
});
