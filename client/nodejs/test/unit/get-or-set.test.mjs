// getOrSet() in several sandboxes of one host, in simulated time.
import { advance } from '../lib/simulated-time.mjs';

import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import footprint from '../../lib/footprint.js';
import guestLink from '../../lib/guest-link.js';
import { connectGuest } from '../../lib/guest.mjs';
import { serveKv } from '../../lib/host.mjs';
import { createMemoryKv } from '../../lib/memory.mjs';
import { slowLoader } from '../core/get-or-set.mjs';

// `port.sent` has the guest's requests, and `port.isCut` drops all its further messages.
async function sandbox(context, host, limits = {}) {
  const deliver = (to) => (message) => queueMicrotask(() => to.emit('message', message));
  /** @type {any} */
  const port = Object.assign(new EventEmitter(), { sent: [], isCut: false });
  const hostPort = Object.assign(new EventEmitter(), { postMessage: deliver(port) });
  port.postMessage = (message) => {
    const { words, commands } = JSON.parse(message.invokeKv);
    port.sent.push(...(words ? [words[0]] : commands ? ['MULTI'] : []));
    return port.isCut || deliver(hostPort)(message);
  };
  const session = serveKv(host, hostPort, limits);
  context.after(() => session.close());
  return { kv: await connectGuest(port), port, session };
}

const sandboxes = (context, n, host = createMemoryKv(), limits = {}) => Promise.all(Array.from({ length: n }, () => sandbox(context, host, limits)));

// Returns an object that has the call's value or error code as soon as it has settled.
function observe(call) {
  /** @type {{ result?: unknown }} */
  const state = {};
  call.then((value) => (state.result = value), (error) => (state.result = error.code ?? error.message));
  return state;
}

test('a hit costs one request, a miss three, and incr with a ttl one', async (context) => {
  const { kv, port } = await sandbox(context, createMemoryKv());
  await kv.getOrSet('key', () => null, 1000);
  assert.deepEqual(port.sent.splice(0), ['GET', 'ATOMIC', 'MULTI']);
  await kv.getOrSet('key', () => 1, 1000);
  await kv.incr('n', 1, 1000);
  assert.deepEqual(port.sent, ['GET', 'MULTI']);
});

test('waiters outlast a slow loader, and are woken without a timer', async (context) => {
  const [first, ...others] = await sandboxes(context, 5);
  const loader = slowLoader();
  const calls = [observe(first.kv.getOrSet('key', loader.load))];
  await loader.started;
  calls.push(...[first, ...others].map(({ kv }) => observe(kv.getOrSet('key', () => 'again'))));
  await advance(20000);
  loader.finish('once');
  await advance(0);
  assert.deepEqual(calls, Array(6).fill({ result: 'once' }));
});

test('a loader returns the value that another handle has stored meanwhile', async (context) => {
  const [first, second] = await sandboxes(context, 2);
  assert.equal(await first.kv.getOrSet('key', () => second.kv.set('key', 'newer').then(() => 'older')), 'newer');
});

test('a sandbox without watches and locks polls', async (context) => {
  const [first, second] = await sandboxes(context, 2, createMemoryKv(), { maxWatches: 0, maxLocks: 0 });
  const loader = slowLoader();
  const calls = [first, second].map(({ kv }) => observe(kv.getOrSet('key', loader.load)));
  await advance(1000);
  loader.finish(1);
  await advance(160);
  assert.deepEqual(calls, [{ result: 1 }, { result: 1 }]);
});

for (const [fate, ms, end] of /** @type {[string, number, (sandbox: any, loader: any) => unknown][]} */ ([
  ['throws', 800, (_, loader) => loader.fail(new Error('down'))],
  ['loses its session', 800, ({ session }) => session.close()],
  ['freezes', 3800, ({ port }) => (port.isCut = true)],
  ['hangs', 31500, () => {}],
])) {
  test(`another caller takes over if the loader ${fate}`, async (context) => {
    const [first, second] = await sandboxes(context, 2);
    const loader = slowLoader();
    const late = observe(first.kv.getOrSet('key', loader.load));
    await loader.started;
    const call = observe(second.kv.getOrSet('key', () => 'newer'));
    await advance(100);
    assert.deepEqual(call, {});
    await end(first, loader);
    await advance(ms);
    assert.deepEqual(call, { result: 'newer' });
    first.port.isCut = false;
    loader.finish('older');
    await advance(0);
    assert.equal(late.result, { throws: 'down', 'loses its session': 'CLOSED' }[fate] ?? 'newer');
    assert.deepEqual([await second.kv.get('key'), (await second.kv.usage()).keys], ['newer', 1]);
  });
}

test('a caller of the same kv takes over from a loader that hangs, and no caller waits forever', async () => {
  const kv = createMemoryKv();
  let loads = 0;
  const hang = () => new Promise(() => loads++);
  const calls = [1, 2, 3].map(() => observe(kv.getOrSet('key', hang)));
  const limited = observe(kv.getOrSet('other', hang, null, { timeout: 1000 }));
  await advance(59000);
  assert.deepEqual([loads, calls, limited], [3, [{}, {}, {}], { result: 'TIMEOUT' }]);
  await advance(1100);
  assert.deepEqual(calls, [{}, {}, { result: 'TIMEOUT' }]);
});

test('loaders that all fail cause a linear number of requests', async (context) => {
  const all = await sandboxes(context, 50);
  const fail = () => new Promise((_, reject) => setTimeout(reject, 10, new Error('down')));
  const calls = all.map(({ kv }) => observe(kv.getOrSet('key', fail)));
  await advance(10000);
  assert.deepEqual(calls, Array(50).fill({ result: 'down' }));
  const requests = all.flatMap(({ port }) => port.sent).length;
  assert.ok(requests < 50 * 15, `${requests} requests`);
});

test('many loads at once leave room for the locks of a sandbox', async (context) => {
  const { kv } = await sandbox(context, createMemoryKv(), { maxLocks: 17 });
  const loader = slowLoader();
  const calls = Array.from({ length: 100 }, (_, i) => kv.getOrSet(`key ${i}`, loader.load));
  await advance(10);
  await (await kv.lock('lock')).unlock();
  loader.finish(1);
  assert.deepEqual(await Promise.all(calls), Array(100).fill(1));
});

test('a loader keeps its lease if replies take most of its TTL', async (context) => {
  const [slow, other] = await sandboxes(context, 2);
  const emit = slow.port.emit.bind(slow.port);
  slow.port.emit = (...event) => setTimeout(emit, 2700, ...event);
  const loader = slowLoader();
  const calls = [observe(slow.kv.getOrSet('key', loader.load))];
  await advance(3000);
  calls.push(...Array.from({ length: 5 }, () => observe(other.kv.getOrSet('key', () => 'again'))));
  await advance(20000);
  loader.finish('once');
  await advance(3000);
  assert.deepEqual(calls, Array(6).fill({ result: 'once' }));
});

test("a loader's renewals do not wait for other calls", async (context) => {
  const { kv } = await sandbox(context, createMemoryKv());
  const loader = slowLoader();
  const call = observe(kv.getOrSet('key', loader.load));
  await loader.started;
  const requests = context.mock.method(guestLink.GuestLink.prototype, 'takeRequest');
  await advance(2000);
  const renewals = requests.mock.calls.map((/** @type {any} */ { result }) => result.commands);
  assert.ok(renewals.length >= 3);
  assert.deepEqual(renewals.flatMap((commands) => footprint.footprintOf(commands).uses), []);
  loader.finish('once');
  await advance(0);
  assert.deepEqual(call, { result: 'once' });
});
