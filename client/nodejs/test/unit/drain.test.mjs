// A guest's drain() waits for whole calls, up to a limit. The host serves an in-memory kv, and time is simulated.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { mock, test } from 'node:test';
import { advance } from '../lib/simulated-time.mjs';

const { connectGuest } = await import('../../lib/guest.mjs');
const { serveKv } = await import('../../lib/host.mjs');
const { createMemoryKv } = await import('../../lib/memory.mjs');

const never = () => new Promise(() => {});
const pause = () => new Promise((resolve) => setTimeout(resolve, 50));

async function pair() {
  const [near, far] = [new EventEmitter(), new EventEmitter()];
  const port = (own, other) => Object.assign(own, { postMessage: (message) => setImmediate(() => other.emit('message', message)) });
  const kv = createMemoryKv({ values: 'rich' });
  const session = serveKv(kv, port(near, far));
  return { kv, session, far, guest: await connectGuest(port(far, near)) };
}

// Returns the result of drain() after this much time, or 'pending'.
async function drainFor(guest, ms) {
  let result = 'pending';
  void guest.drain().then((value) => (result = value));
  await advance(ms);
  return result;
}

async function* slowChunks() {
  yield new Uint8Array(5 << 20);
  await pause();
  yield 'end';
}

// Each entry gets a guest and a claimed job, and starts a call that sends its last request late.
const CALLS = {
  'update()': (guest) => guest.update('a', () => 1),
  'update() with a slow function': (guest) => guest.update('a', () => pause().then(() => 1)),
  'setStream()': (guest) => guest.setStream('a', ['x', 'y']),
  'setStream() with a slow source': (guest) => guest.setStream('a', slowChunks()),
  'getStream()': (guest) => guest.getStream('big'),
  'incr() of a BigInt': (guest) => guest.incr('big'),
  'commit() with a sum of BigInts': (guest) => guest.atomic().sum('big', 1).commit(),
  'lock()': (guest) => guest.lock('lock'),
  'ack()': (_, job) => job.ack(),
};
for (const [name, start] of Object.entries(CALLS)) {
  test(`drain() waits for ${name}`, async () => {
    const { guest, session } = await pair();
    await guest.set('big', 1n);
    await guest.queue('jobs').add(1);
    const [job] = await guest.queue('jobs').take();
    const outcome = start(guest, job).then(() => 'done', (error) => error.code);
    const ended = guest.drain().then(() => session.close());
    await advance(1000);
    await ended;
    assert.equal(await outcome, 'done');
  });
}

test('drain() returns after the callers of its calls have continued', async () => {
  const { guest, kv } = await pair();
  const read = async (key) => guest.get(key);
  const readNumber = async (key) => (await read(key)) ?? 0;
  const readHits = async () => readNumber('hits');
  const counted = readHits().then((hits) => guest.set('hits', hits + 1)).catch(({ code }) => code);
  void guest.drain().then(guest.close);
  await advance(1000);
  assert.deepEqual([await counted, await kv.get('hits')], ['UNKNOWN_OUTCOME', 1]);
});

test('drain() gives up on a call that never finishes', async () => {
  const { guest, session } = await pair();
  void guest.update('a', never);
  void guest.setStream('b', { [Symbol.asyncIterator]: () => ({ next: never }) });
  const first = guest.drain();
  assert.equal(await drainFor(guest, 29000), 'pending');
  mock.timers.tick(1000);
  assert.equal(await first, 2);
  const second = guest.drain();
  await session.close();
  assert.deepEqual([await second, await guest.drain()], [2, 2]);
});

test('drain() ignores failures, later calls, and calls that wait for others', async () => {
  const { guest, kv, session } = await pair();
  const held = await kv.lock('lock');
  const calls = [
    guest.update('a', () => Promise.reject(new Error('no'))),
    guest.get('a').then(() => guest.update('a', never)),
    guest.lock('lock', { wait: Infinity }),
    guest.queue('jobs').take({ wait: Infinity }),
  ];
  calls.forEach((call) => call.catch(() => {}));
  assert.equal(await drainFor(guest, 200), 0);
  await session.close();
  await held.unlock();
});

test('the failure of an unawaited call remains an unhandled rejection', () => {
  const program = `
    const { port1, port2 } = new MessageChannel();
    require('./host.js').serveKv(require('./memory.js').createMemoryKv(), port1);
    require('./guest.js').connectGuest(port2).then((kv) => {
      kv.update('a', () => Promise.reject(new Error('unawaited')));
      return kv.drain().then(() => port1.close());
    });`;
  const { stderr } = spawnSync(process.execPath, ['-e', program], { cwd: new URL('../../lib', import.meta.url), encoding: 'utf8' });
  assert.match(stderr, /Error: unawaited/);
});

test('the result of drain() serves as an exit status', () => {
  const program = `
    const { port1, port2 } = new MessageChannel();
    require('./host.js').serveKv(require('./memory.js').createMemoryKv(), port1);
    require('./guest.js').connectGuest(port2).then((kv) => {
      kv.set('a', 1);
      kv.drain().then(process.exit);
    });`;
  const { status, stderr } = spawnSync(process.execPath, ['-e', program], { cwd: new URL('../../lib', import.meta.url), encoding: 'utf8' });
  assert.equal(status, 0, stderr);
});

// Without drain(), each of these calls stops halfway, but it must not take the guest's later writes with it.
for (const [name, start] of Object.entries({
  'update()': (guest) => guest.update('a', () => 1),
  'getOrSet()': (guest) => guest.getOrSet('a', () => 1),
  'deletePrefix()': (guest) => guest.deletePrefix('a'),
  'setStream()': (guest) => guest.setStream('a', new Set(['1'])),
})) {
  test(`the writes that follow ${name} survive the end of the guest`, async () => {
    const { kv, session, guest } = await pair();
    void start(guest).catch(() => {});
    const writes = Promise.allSettled([guest.set('a', 5), guest.setMany({ a: 6, b: 7 }, { timeout: 1000 }), guest.incr('b', 1, 60000)]);
    guest.close();
    await session.closed;
    assert.deepEqual(await kv.getMany(['a', 'b']), [6, 8]);
    assert.deepEqual((await writes).map((/** @type {any} */ { reason }) => reason.code), Array(3).fill('UNKNOWN_OUTCOME'));
  });
}

test('a small upload that follows update() survives the end of the guest', async () => {
  for (const source of [['2'], new Set(['2'])]) {
    const { kv, session, guest } = await pair();
    void Promise.allSettled([guest.update('a', never), guest.setStream('a', source)]);
    for (let i = 0; i < 20; i++) {
      await undefined;
    }
    guest.close();
    await session.closed;
    assert.equal(await kv.get('a'), 2);
  }
});

test('the host does not run a waiting write after its timeout', async () => {
  for (const [timeout, hangMs, expected] of /** @type {const} */ ([[100, 50, 'old'], [100, 150, 'new'], [undefined, 4000, 'old'], [undefined, 6000, 'new']])) {
    const { kv, session, far, guest } = await pair();
    void Promise.allSettled([guest.update('a', never), guest.set('a', 'old', null, { timeout })]);
    Object.assign(far, { postMessage() {} }); // The guest hangs.
    await advance(hangMs);
    await kv.set('a', 'new');
    await session.close();
    assert.equal(await kv.get('a'), expected);
  }
});

test('the host does not run a waiting write that was later sent, aborted or refused', async () => {
  const { kv, session, guest } = await pair();
  const abort = new AbortController();
  const calls = Promise.allSettled([
    guest.update('a', () => 1), guest.incr('a', 1000, { signal: abort.signal }), ...Array.from({ length: 100 }, () => guest.incr('a')),
  ]);
  abort.abort();
  await calls;
  void guest.update('a', never).catch(() => {});
  void guest.command(['FLUSHALL', 'no such option']).catch(() => {});
  void guest.incr('a').catch(() => {});
  guest.close();
  assert.equal((await session.closed).code, 'CLOSED');
  assert.equal(await kv.get('a'), 102);
});
