// A host gives its guests turns for update() and for locks. Time is simulated, and the keys are in memory.
import { advance } from '../lib/simulated-time.mjs';
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { test } from 'node:test';
import { connectGuest } from '../../lib/guest.mjs';
import { serveKv } from '../../lib/host.mjs';
import { Kv } from '../../lib/kv.js';
import { MemoryLink } from '../../lib/memory-link.js';
import { defineStore } from '../../lib/store.js';

const FOREVER = { wait: Infinity };
const add = (n) => (n ?? 0) + 1;
const times = (count, make) => Promise.all(Array.from({ length: count }, (_, i) => make(i)));

// One store. Each sandbox gets its own handle, and stops receiving and sending while `isFrozen` is set.
function platform(store) {
  const link = /** @type {any} */ (new MemoryLink('p', undefined, Date.now));
  const handle = ({ name = 'p', token = '' } = {}) => /** @type {any} */ (store?.project(name, { token }) ?? new Kv(link, 0, name, 0, { token }));
  const serve = (access, limits) => {
    const [outer, inner] = [new EventEmitter(), new EventEmitter()];
    const sandbox = { isFrozen: false, sent: /** @type {any[]} */ ([]) };
    const portOf = (own, other) => Object.assign(own, {
      postMessage: (message) => void Promise.resolve().then(() => sandbox.isFrozen || other.emit('message', message)),
    });
    outer.on('message', ({ invokeKv }) => sandbox.sent.push(JSON.parse(invokeKv)));
    return Object.assign(sandbox, { session: serveKv(handle(access), portOf(outer, inner), limits), port: portOf(inner, outer) });
  };
  const start = async (access, limits) => {
    const sandbox = serve(access, limits);
    return Object.assign(sandbox, { kv: /** @type {any} */ (await connectGuest(sandbox.port)) });
  };
  // The test plays this guest. Each step resolves to the replies since the last one.
  const startRaw = (access, limits) => {
    const { port, session } = serve(access, limits);
    const replies = [];
    port.on('message', ({ invokeKv }) => replies.push(JSON.parse(invokeKv)));
    const post = (message) => port.postMessage({ invokeKv: JSON.stringify(message) });
    post({ type: 'hello', version: 1 });
    const send = async (...messages) => {
      messages.forEach(post);
      await advance(0);
      return replies.splice(0).filter(({ type }) => type !== 'welcome').map(({ type, code }) => code ?? type);
    };
    return { post, send, session };
  };
  return { handle, link, start, startRaw };
}

const TURN = { type: 'turn', id: 1, key: 'n' };

// Loses its first attempt, and therefore needs a turn.
function updateInTurn(kv, change = add, options = {}) {
  let attempts = 0;
  const outcome = { value: undefined };
  kv.update('n', (n) => (attempts++ === 0 ? kv.incr('n', 0) : change(n)), null, options)
    .catch(({ code }) => code).then((value) => (outcome.value = value));
  return outcome;
}

test('200 updates from separate sandboxes need two attempts each', async () => {
  const { handle, start } = platform();
  const sandboxes = await times(200, () => start());
  let attempts = 0;
  await Promise.all(sandboxes.map(({ kv }) => kv.update('n', (n) => ++attempts && add(n))));
  assert.deepEqual([await handle().get('n'), attempts], [200, 399]);
});

test('an update without a conflict requests no turn', async () => {
  const { kv, sent } = await platform().start();
  await kv.update('n', add);
  assert.deepEqual(sent.map(({ type }) => type), ['hello', 'command', 'command']);
});

test('a silent guest loses its turn after 250 ms, and one that leaves loses it at once', async () => {
  const { start, startRaw } = platform();
  const [silent, leaving, { kv }] = [startRaw(), startRaw(), await start()];
  assert.deepEqual([await silent.send(TURN), await leaving.send(TURN)], [['result'], []]);
  const outcome = updateInTurn(kv);
  await advance(250);
  assert.deepEqual([await leaving.send(), outcome.value], [['result'], undefined]);
  await leaving.session.close();
  await advance(0);
  assert.equal(outcome.value, 1);
});

test('calls in flight extend a turn to one second at most', async () => {
  const { link, startRaw } = platform();
  const [slow, next] = [startRaw(), startRaw()];
  link.add = (op, project, timeout, size, valueSize, number, extra) => void link.takeRequest(op, size, valueSize, number, extra);
  await slow.send(TURN, { type: 'command', id: 2, words: ['GET', 'n'] });
  await next.send(TURN);
  await advance(990);
  assert.deepEqual(await next.send(), []);
  await advance(10);
  assert.deepEqual(await next.send(), ['result']);
});

test('a turn does not delay another key, project or token', async () => {
  const { startRaw } = platform();
  await startRaw().send(TURN);
  assert.deepEqual(await startRaw().send({ ...TURN, key: 'm' }), ['result']);
  assert.deepEqual(await startRaw({ name: 'other' }).send(TURN), ['result']);
  assert.deepEqual(await startRaw({ token: 'other' }).send(TURN), ['result']);
});

test('the handles of a store share turns only if they have the same token', async () => {
  const transport = { limits: { maxRequests: 10, maxBytes: 1000 }, timeout: 1000, openProject: (_, make) => make(0) };
  const { startRaw } = platform(new (defineStore(EventEmitter))(transport));
  const replies = [];
  for (const token of ['', 'one', 'two', 'one']) {
    replies.push(await startRaw({ token }).send(TURN));
  }
  assert.deepEqual(replies, [['result'], ['result'], ['result'], []]);
});

test('the host limits and checks requests for turns', async () => {
  const { send, session } = platform().startRaw({}, { maxCalls: 2, maxWatches: 1 });
  const replies = [];
  for (const [id, key] of ['a', 'a', 7, 'b', 'c'].entries()) {
    replies.push(...await send({ type: 'turn', id, key }));
  }
  for (const [i, lock] of [null, { key: 'a' }, { key: 'a', owner: 'x'.repeat(129) }, { key: 'a', owner: 'x' }, { key: 'b', owner: 'x' }].entries()) {
    replies.push(...await send({ type: 'watch', id: 10 + i, lock }));
  }
  assert.deepEqual(replies, ['result', 'BUSY', 'INVALID', 'result', 'BUSY', 'INVALID', 'INVALID', 'INVALID', 'events', 'BUSY']);
  await send({ type: 'turn', id: 0, key: 'd' });
  assert.equal((await session.closed).code, 'PROTOCOL');
});

test('a timeout, an abort or the end of the session ends the wait for a turn', async () => {
  const { start, startRaw } = platform();
  const first = startRaw();
  await first.send(TURN);
  const sandboxes = await times(4, () => start());
  const abort = new AbortController();
  const outcomes = [{ timeout: 50 }, { signal: abort.signal }, {}, {}].map((options, i) => updateInTurn(sandboxes[i].kv, add, options));
  await advance(50);
  abort.abort({ code: 'aborted' });
  await sandboxes[2].session.close();
  await first.send({ type: 'cancel', id: 1 });
  assert.deepEqual(outcomes.map(({ value }) => value), ['TIMEOUT', 'aborted', 'CLOSED', 1]);
});

test('updates and locks stay exact while random sandboxes freeze or end', async () => {
  for (let run = 1; run <= 5; run++) {
    let seed = run;
    const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
    const pause = () => new Promise((resolve) => setTimeout(resolve, below(20)));
    const { handle, link, start, startRaw } = platform();
    const sandboxes = await times(12, () => start({}, { maxCalls: 1 + below(3), maxWatches: below(3) }));
    const victims = sandboxes.slice(0, 4);
    victims.forEach((victim) => setTimeout(() => (below(2) ? victim.session.close() : (victim.isFrozen = true)), below(150)));
    const numbers = [];
    const work = async ({ kv }, id) => {
      await pause();
      await kv.update('ids', (ids) => pause().then(() => [...ids ?? [], id]), null, { timeout: 60000 });
      const lock = await kv.lock('job', { ...FOREVER, ttl: 300 });
      numbers.push(lock.number);
      await pause();
      await lock.unlock();
    };
    const done = new Set();
    [...sandboxes, ...sandboxes].forEach((sandbox, id) => work(sandbox, id).then(() => done.add(id), () => {}));
    const survivors = Array.from({ length: 24 }, (_, id) => id).filter((id) => id % 12 >= victims.length);
    for (let ms = 0; survivors.some((id) => !done.has(id)); ms += 100) {
      assert.ok(ms < 10000, `seed ${run}`);
      await advance(100);
    }
    const ids = await handle().get('ids');
    assert.ok(new Set(ids).size === ids.length && [...done].every((id) => ids.includes(id)), `seed ${run}`);
    assert.deepEqual(numbers, [...new Set(numbers)].sort((a, b) => a - b), `seed ${run}`);
    await Promise.all(sandboxes.map(({ session }) => session.close()));
    assert.deepEqual([link.watches.size, await startRaw().send({ ...TURN, key: 'ids' })], [0, ['result']], `seed ${run}`);
  }
});

// Resolves to the order in which the sandboxes have held the lock so far.
async function queueForLock(sandboxes) {
  const order = [];
  for (const [id, { kv }] of sandboxes.entries()) {
    kv.lock('job', FOREVER).then((lock) => order.push(id) && new Promise(setImmediate).then(() => lock.unlock())).catch(() => {});
    await advance(0);
  }
  return order;
}

const settle = async (steps) => {
  for (let i = 0; i < steps; i++) {
    await advance(0);
  }
};

test('50 sandboxes get a lock in order, with one watch and a constant number of commands each', async (context) => {
  const { handle, link, start } = platform();
  const held = await handle().lock('job');
  const { mock } = context.mock.method(link, 'add');
  const order = await queueForLock(await times(50, () => start()));
  assert.equal(link.watches.size, 1);
  await held.unlock();
  await settle(150); // No time passes, so no waiter polls.
  assert.deepEqual([order, link.watches.size, (await handle().usage()).keys], [[...Array(50).keys()], 0, 0]);
  assert.ok(mock.callCount() <= 12 * 50, `${mock.callCount()} commands`);
});

test('a frozen waiter delays the others only until its ticket expires, and a false owner not at all', async () => {
  const { handle, start, startRaw } = platform();
  const held = await handle().lock('job');
  await startRaw().send({ type: 'watch', id: 1, lock: { key: 'job', owner: '' } });
  const sandboxes = await times(4, () => start());
  const order = await queueForLock(sandboxes);
  sandboxes[1].isFrozen = true;
  await held.unlock();
  await settle(10);
  assert.deepEqual(order, [0]);
  await advance(3020);
  await settle(10);
  assert.deepEqual(order, [0, 2, 3]);
});

test('waiters poll after the shared watch has failed, and later waiters get a new one', async () => {
  const { handle, link, start } = platform();
  const held = await handle().lock('job');
  const order = await queueForLock(await times(2, () => start()));
  link.watches.forEach((watch) => watch.told(5, [3, 0, '', '', 'the watch has ended']));
  await advance(0);
  const later = await queueForLock([await start()]);
  assert.equal(link.watches.size, 1);
  await held.unlock();
  await advance(300);
  assert.deepEqual([order, later], [[0, 1], [0]]);
});
