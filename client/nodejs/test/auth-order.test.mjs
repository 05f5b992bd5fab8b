// The calls of one handle on one key take effect in order, on every transport.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { createReadStream } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from 'invoke-kv/guest';
import { serveKv } from 'invoke-kv/host';
import { createMemoryKv } from 'invoke-kv/memory';
import { urls } from './lib/over-fetch.mjs';
import { kill, leader, open, projectName, restart, until } from './lib/store.mjs';

const PLATFORM = { user: 'invoke', secret: process.env.IKV_PLATFORM ?? '', timeout: 30000 };
const LARGE = 'x'.repeat(300000);
const addon = await open(PLATFORM);
const http = await open({ ...PLATFORM, nodes: urls() });
const times = (length, make) => Array.from({ length }, (_, i) => make(i));

// Returns a handle of the project on each transport, with the keys that it uses.
async function handlesOf(context, name) {
  const options = { create: true };
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  serveKv(addon.project(name, options), port1);
  const handles = [addon.project(name, options), http.project(name, options), await connectGuest(port2)];
  return handles.map((kv, i) => ({ kv, key: `key${i}` }));
}

test('the raised limits of a store also apply to the calls that wait for an update', async () => {
  const large = 'x'.repeat(1 << 20);
  for (const transport of [{}, { nodes: urls() }]) {
    for (const { length, value, ...limit } of [{ length: 100001, value: 1, maxRequests: 200000 }, { length: 257, value: large, maxBytes: 1 << 30 }]) {
      const store = await open({ ...PLATFORM, ...transport, ...limit });
      const kv = store.project(projectName(), { create: true });
      const controller = new AbortController();
      const options = { signal: controller.signal };
      const calls = [kv.update('key', () => 1, undefined, options), ...times(length, () => kv.set('key', value, undefined, options))];
      controller.abort('aborted');
      assert.deepEqual(new Set(await Promise.all(calls.map((call) => call.catch((error) => error.code ?? error)))), new Set(['aborted']));
      await store.close();
    }
  }
});

// Each kind of call takes its own path through the server.
const COUNTS = [
  (kv, key) => kv.incr(key),
  (kv, key) => kv.incr(key, 1, 3600000),
  (kv, key) => kv.atomic().sum(key, 1).get(key).commit().then(({ entries }) => entries.get(key)?.value),
  (kv, key) => kv.command(['EVAL', "return redis.call('INCR', KEYS[1])", 1, key]),
];
const count = (kv, key, i) => COUNTS[i % COUNTS.length](kv, key);

const CALLS = [
  ...COUNTS,
  (kv, key, _, n) => kv.set(key, n),
  (kv, key, other, n) => kv.setMany({ [key]: n, [other]: n }),
  (kv, key, other, n) => kv.setMany({ [key]: n, [`${other}:large`]: n % 8 === 0 ? LARGE : '' }),
  (kv, key, other) => kv.atomic().set(other, 1, 3600000).sum(key, 2).commit().then(({ ok }) => ok),
  (kv, key) => kv.update(key, (n) => (n ?? 0) + 3),
  (kv, key, _, n) => kv.setStream(key, [String(n)]),
  (kv, key) => kv.delete(key),
  (kv, key) => kv.get(key),
  (kv, key) => kv.get(key),
  (kv, key) => kv.has(key),
  (kv, key, other) => kv.getMany([key, other]),
  (kv, key) => kv.command(['HGETALL', key]).catch(({ code }) => code),
  (kv, key) => kv.command(['EVAL', "return redis.call('GET', KEYS[1])", 1, key]),
  (kv, key) => kv.command(['SET', key, 1, 'NONSENSE']).catch(({ code }) => code),
];

// Compares the results of unawaited calls with those of the same calls when each is awaited.
async function compareWithAwaited(kv, prefix, seed, length, reference = kv, kinds = CALLS) {
  const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
  const keys = times(3, (i) => `${prefix}:${i}`);
  const calls = times(length, (n) => [kinds[below(kinds.length)], keys[below(3)], keys[below(3)], n]);
  calls.push([(each) => each.getMany(keys)], [(each) => each.deleteMany(keys)]);
  const expected = [];
  for (const [call, ...args] of calls) {
    expected.push(await call(reference, ...args));
  }
  assert.deepEqual(await Promise.all(calls.map(([call, ...args]) => call(kv, ...args))), expected, prefix);
}

test('random unawaited calls have the results of awaited ones', async (context) => {
  const name = projectName();
  const session = /** @type {const} */ ({ create: true, consistency: 'session' });
  const handles = [...await handlesOf(context, name), { kv: addon.project(name, session), key: 'a' }, { kv: http.project(name, session), key: 'b' }];
  await Promise.all(handles.map(({ kv, key }, i) => compareWithAwaited(kv, key, i + 1, 200)));
});

async function* slowly(...chunks) {
  await sleep(2);
  yield* chunks;
}

// The calls that only strictOrder keeps in their places, and those that prepare their keys.
const STEPPED = [
  (kv, key, _, n) => kv.set(key, BigInt(n)),
  (kv, key) => kv.incr(key),
  (kv, key) => kv.incr(key, 1, 3600000),
  (kv, key, other) => kv.atomic().sum(key, 1).sum(other, 2).commit().then(({ ok }) => ok),
  (kv, key, _, n) => kv.setStream(key, slowly(String(n))),
  (kv, key) => kv.getStream(key).then((stream) => stream && new Response(stream).text()),
  (kv, key) => kv.update(key, (n) => sleep(2, Number(n) + 3)),
  (kv, key, _, n) => kv.getOrSet(key, () => sleep(2, n)),
  (kv, key, _, n) => kv.deletePrefix(n % 4 === 0 ? 'key:' : key),
  (kv, key, _, n) => kv.count(n % 2 === 0 ? 'key:' : key),
  (kv, key, _, n) => (n % 4 === 0 ? kv.clear() : kv.delete(key)),
];
// A script cannot add to a BigInt, the update of CALLS cannot either, and the memory kv has no scripts.
const STRICT_CALLS = [...STEPPED, ...STEPPED, ...CALLS.filter((call) => !/command|update/.test(String(call)))];

async function richHandles(context, strictOrder) {
  const options = /** @type {const} */ ({ values: 'rich', strictOrder });
  const handleOf = (store, more) => store.project(projectName(), { create: true, ...options, ...more });
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  serveKv(handleOf(addon, { strictOrder: false }), port1);
  const sessions = [addon, http].map((store) => handleOf(store, { consistency: 'session' }));
  return [handleOf(addon), handleOf(http), ...sessions, await connectGuest(port2, options), createMemoryKv(options)];
}

test('with strictOrder, random calls of several steps have the results of awaited ones', async (context) => {
  const compare = (kv, i) => compareWithAwaited(kv, 'key', i + 1, 200, createMemoryKv({ values: 'rich' }), STRICT_CALLS);
  await Promise.all((await richHandles(context, true)).map(compare));
  // Without the option, a result differs, or an incr() is refused because a later call has replaced its BigInt.
  await Promise.all((await richHandles(context, false)).map((kv, i) => assert.rejects(compare(kv, i), { code: /^(ERR_ASSERTION|REFUSED)$/ })));
});

test('with strictOrder, a large upload keeps its place', async (context) => {
  for (const kv of await richHandles(context, true)) {
    const calls = [kv.clear(), kv.setStream('key', slowly(new Uint8Array(5 << 20))), kv.delete('key'), kv.count()];
    assert.deepEqual(await Promise.all(calls), [undefined, undefined, true, 0]);
  }
});

test('with strictOrder, a read that cannot go through the log sees no later write', async () => {
  for (const store of [addon, http]) {
    const kv = store.project(projectName(), { create: true, strictOrder: true });
    const round = () => [kv.command(['XADD', 'key', '*', 'field', LARGE]), kv.command(['XREAD', 'STREAMS', 'key', '0']), kv.delete('key')];
    for (const calls of times(5, round)) {
      assert.notEqual((await Promise.all(calls))[1], null);
    }
  }
});

test('with strictOrder, a source that fails while its upload waits rejects the call', async (context) => {
  for (const kv of await richHandles(context, true)) {
    const update = kv.update('key', () => sleep(50, 1));
    await assert.rejects(kv.setStream('key', createReadStream(new URL('missing', import.meta.url))), { code: 'ENOENT' });
    assert.equal(await update, 1);
  }
});

test('strictOrder is refused without exactlyOnce', async (context) => {
  for (const nodes of [{}, { nodes: urls() }]) {
    const store = await open({ ...PLATFORM, ...nodes, exactlyOnce: false });
    assert.throws(() => store.project(projectName(), { strictOrder: true }), { code: 'UNSUPPORTED' });
    const { port1, port2 } = new MessageChannel();
    context.after(() => port1.close());
    serveKv(store.project(projectName()), port1);
    await assert.rejects(connectGuest(port2, { strictOrder: true }), { code: 'UNSUPPORTED' });
  }
});

test('close() submits the calls that wait for an earlier call', async () => {
  const earlierCalls = [(kv) => kv.update('key', () => 2), (kv) => kv.get('key'), (kv) => kv.set('key', 2)];
  for (const [strictOrder, earlier] of [false, true].flatMap((flag) => earlierCalls.map((call) => /** @type {const} */ ([flag, call])))) {
    const name = projectName();
    const store = await open(PLATFORM);
    const kv = store.project(name, { create: true, strictOrder });
    await kv.set('key', 1);
    const calls = Promise.allSettled([earlier(kv), kv.set('key', 3)]);
    await store.close();
    assert.notEqual(/** @type {any} */ ((await calls)[1]).reason?.code, 'CLOSED');
    await until(async () => (await addon.project(name).get('key')) === 3, 'the write');
  }
});

test('reads of a large value between its writes see the preceding write', async (context) => {
  for (const { kv, key } of await handlesOf(context, projectName())) {
    const reads = times(60, (i) => Promise.all([kv.set(key, String(i).padEnd(200000)), kv.get(key).then(Number)]).then(([, n]) => n));
    assert.deepEqual(await Promise.all(reads), times(60, (i) => i));
  }
});

test('calls keep their order when their results fill the session of another project', async () => {
  const store = await open(PLATFORM);
  const [opener, kv] = times(2, () => store.project(projectName(), { create: true }));
  await opener.set('key', 0);
  await kv.set('key', 0);
  await sleep(1100); // The client does not replace a younger session.
  const swaps = times(150, (i) => kv.command(['GETSET', 'key', String(i + 1).padEnd(200000)]).then(Number));
  assert.deepEqual(await Promise.all(swaps), times(150, (i) => i));
});

test('a version that is read between two writes is not that of the later one', async (context) => {
  for (const { kv, key } of await handlesOf(context, projectName())) {
    const entries = await Promise.all(times(50, (i) => Promise.all([kv.set(key, i), kv.getVersioned(key)]).then(([, entry]) => entry)));
    assert.deepEqual(entries.map(({ value }) => value), times(50, (i) => i));
    assert.equal(new Set(entries.map(({ version }) => version)).size, 50);
  }
});

test('a read between two writes that are denied still succeeds', async () => {
  const name = projectName();
  await addon.projects.create(name);
  await addon.project(name).set('key', 1);
  const handles = [addon.project(name), http.project(name)];
  await Promise.all(handles.flatMap((kv) => [kv.set('other', 1), kv.set('other', 2)]));
  await addon.projects.setLimits(name, { state: 'readonly' });
  for (const kv of handles) {
    const calls = times(20, (i) => (i % 2 === 0 ? kv.set('key', 2).catch(({ code }) => code) : kv.get('key')));
    assert.deepEqual(await Promise.all(calls), times(20, (i) => (i % 2 === 0 ? 'PERMISSION' : 1)));
  }
});

test('deletePrefix() follows the earlier writes of a session handle', async () => {
  for (const store of [addon, http]) {
    const kv = store.project(projectName(), { create: true, consistency: 'session' });
    assert.deepEqual(await Promise.all([kv.set('a', LARGE), kv.deletePrefix('a')]), [undefined, 1]);
  }
});

test('small calls, reads and clear() do not overtake a large write', async (context) => {
  for (const { kv, key } of await handlesOf(context, projectName())) {
    const results = await Promise.all([
      kv.set(key, LARGE), kv.delete(key), kv.has(key),
      kv.setMany({ other: LARGE, [key]: 1 }), kv.getVersioned(key).then((entry) => entry?.value),
      kv.set(key, LARGE), kv.clear(), kv.getMany([key, 'other']), kv.incr(key),
    ]);
    assert.deepEqual(results, [undefined, true, false, undefined, 1, undefined, undefined, [null, null], 1]);
    const scans = await Promise.all([kv.set(`${key}:new`, LARGE), kv.list(`${key}:`).next(), kv.count(`${key}:`)]);
    assert.deepEqual(scans, [undefined, { value: `${key}:new`, done: false }, 1]);
  }
});

test('a call that fails does not affect those behind it', async (context) => {
  const name = projectName();
  await addon.projects.create(name, { quotaBytes: 100000 });
  for (const { kv, key } of await handlesOf(context, name)) {
    const calls = [kv.set(key, 'text'), kv.incr(key), kv.command(['LPUSH', key, 1]), kv.set(key, 1), kv.command(['GET', key, 'surplus']),
      kv.incr(key), kv.set(key, LARGE), kv.get(key)];
    assert.deepEqual(await Promise.all(calls.map((call) => call.catch(({ code }) => code))),
      [undefined, 'REFUSED', 'WRONG_TYPE', undefined, 'REFUSED', 2, 'QUOTA', 2]);
  }
});

test('calls keep their order at a rate limit', async (context) => {
  const name = projectName();
  await addon.projects.create(name);
  await addon.projects.setLimits(name, { requestsPerSecond: 100 });
  const handles = await handlesOf(context, name);
  const probe = addon.project(name, { timeout: 200 });
  await until(async () => (await Promise.allSettled(times(200, (i) => probe.has(`probe:${i}`)))).some(({ status }) => status === 'rejected'), 'the rate limit');
  await Promise.all(handles.flatMap(({ kv, key }) => times(10, async (n) => {
    const own = `${key}:${n}`;
    assert.deepEqual((await Promise.all([kv.set(own, 0), ...times(4, (i) => count(kv, own, i)), kv.get(own)])).slice(1), [1, 2, 3, 4, 4]);
  })));
  const unlimited = addon.project(projectName(), { create: true });
  await Promise.all(handles.map(({ kv, key }, i) => compareWithAwaited(kv, `random:${key}`, i + 7, 60, unlimited)));
});

// Returns a store over HTTP, and the bodies of its requests. `exchange` can delay or lose a request.
async function spiedStore(exchange = (_, send) => send(), options = {}) {
  const bodies = [];
  const spy = (url, init) => {
    bodies.push(init.body);
    return exchange(init.body, () => fetch(url, init));
  };
  const store = await open({ ...PLATFORM, nodes: urls(), stallTimeout: 30000, fetch: spy, ...options });
  const kv = store.project(projectName(), { create: true });
  await kv.set('warm', 0);
  await Promise.all([kv.set('warm', 1), kv.set('warm', 2)]);
  return { kv, bodies };
}

test('renewals do not wait for the calls of their holder', async () => {
  let release = () => {};
  const released = new Promise((resolve) => (release = () => resolve(undefined)));
  const { kv } = await spiedStore(async (body, send) => (body.includes('held up') ? released.then(() => send()) : send()));
  const queue = kv.queue('jobs');
  await queue.add(1);
  const [job] = await queue.take();
  const lock = await kv.lock('lock');
  const held = [kv.atomic().check(lock).set('key', 'held up').commit(), queue.add('held up')];
  await sleep(20); // The renewals need another request.
  assert.equal((await kv.atomic().check(lock).expire('lock', 30000).commit()).ok, true);
  await job.extend(30000);
  release();
  await Promise.all([...held, lock.unlock()]);
});

test('large writes under one lock share requests', async () => {
  const { kv, bodies } = await spiedStore();
  const lock = await kv.lock('lock');
  const before = bodies.length;
  const results = await Promise.all(times(24, (i) => kv.atomic().check(lock).set(`key:${i}`, LARGE).commit()));
  assert.ok(results.every(({ ok }) => ok));
  assert.ok(bodies.length - before <= 6, `${bodies.length - before} requests`);
  await lock.unlock();
});

test('large writes of one key pass a proxy that limits bodies to 1 MiB', async () => {
  const refusals = [async () => new Response('', { status: 413 }), async () => new Response('', { status: 400 }), () => Promise.reject(new Error('reset'))];
  for (const refuse of refusals) {
    const { kv, bodies } = await spiedStore((body, send) => (body.length > 2 ** 20 ? refuse() : send()));
    const counts = times(12, () => kv.atomic().sum('count', 1).set('key', LARGE).get('count').commit());
    assert.deepEqual((await Promise.all(counts)).map(({ entries }) => entries.get('count')?.value), times(12, (i) => i + 1));
    assert.equal(bodies.filter((body) => body.length > 2 ** 20).length, 1);
  }
});

test('the default timeout limits a stall of the writes ahead, and an explicit one limits the whole wait', async () => {
  const exchange = async (body, send) => (body.includes('stuck') ? new Response('', { status: 429 }) : sleep(100).then(() => send()));
  const { kv } = await spiedStore(exchange, { timeout: 3000 });
  const outcome = (call) => call.then(() => 'done', ({ code }) => code);
  // A write waits for the reply to clear(), so this chain takes 40 round trips.
  const chain = times(20, (i) => [kv.clear(), kv.set('key', i)]).flat();
  const [explicit, last] = await Promise.all([outcome(kv.get('key', { timeout: 3000 })), kv.get('key'), ...chain]);
  assert.deepEqual([explicit, last], ['TIMEOUT', 19]);
  assert.ok(!(await Promise.all(times(20, () => outcome(kv.set('stuck', LARGE))))).includes('done'));
});

test('progress on other keys does not give each call of a stuck chain its own timeout', async () => {
  let isStuck = false;
  const exchange = async (body, send) => (isStuck && body.includes('stuck') ? new Response('', { status: 429 }) : send());
  const { kv } = await spiedStore(exchange, { timeout: 1500 });
  isStuck = true;
  const began = performance.now();
  const stuck = Promise.allSettled(times(40, (i) => (i % 4 === 3 ? kv.get('stuck') : kv.set('stuck', LARGE)))).finally(() => (isStuck = false));
  while (isStuck && performance.now() - began < 12000) {
    await Promise.allSettled([kv.incr('other'), kv.command(['EVAL_RO', 'return 1', 1, 'other']), sleep(50)]);
  }
  assert.equal(isStuck, false);
  assert.ok((await stuck).every(({ status }, i) => i % 4 === 3 || status === 'rejected'));
});

test('calls with hundreds of predecessors share their requests', async () => {
  const { kv, bodies } = await spiedStore();
  const keys = times(300, (i) => `key:${i}`);
  const before = bodies.length;
  const rounds = times(10, (n) => Promise.all([...keys.map((key) => kv.set(key, n)), kv.getMany(keys)]).then((results) => results.at(-1)));
  assert.deepEqual(await Promise.all(rounds), times(10, (n) => keys.map(() => n)));
  assert.ok(bodies.length - before < 10, `${bodies.length - before} requests`);
});

test('a write that has created its project ignores a session that was refused before', async () => {
  const [creating, refused, answered] = times(3, () => {
    let resolve = () => {};
    return { promise: new Promise((settle) => (resolve = () => settle(undefined))), resolve };
  });
  let openings = 0;
  const spy = async (url, init) => {
    if (init.body?.includes('"CREATE"')) {
      creating.resolve();
      await refused.promise;
    }
    const isSecond = init.body?.includes('"OPEN"') && ++openings === 2;
    const response = await fetch(url, init);
    if (isSecond) {
      refused.resolve();
      await answered.promise;
    }
    return response;
  };
  const kv = (await open({ ...PLATFORM, nodes: urls(), stallTimeout: 30000, fetch: spy })).project(projectName(), { create: true });
  const first = kv.set('first', 1);
  await creating.promise;
  await Promise.all([first.finally(answered.resolve), kv.set('second', 2)]);
});

test('the writes of one key still share requests after their session is lost', async () => {
  const { kv, bodies } = await spiedStore();
  const [[, session]] = JSON.parse(bodies.at(-1));
  await fetch(`${urls()[0]}/pipeline`, {
    method: 'POST',
    headers: { Authorization: `Bearer ${PLATFORM.user}:${PLATFORM.secret}`, 'X-Invoke-KV-Project': kv.name },
    body: JSON.stringify([['ONCE', 'CLOSE', session]]),
  }).then((response) => response.text());
  const before = bodies.length;
  assert.deepEqual(await Promise.all(times(200, () => kv.incr('key'))), times(200, (i) => i + 1));
  assert.ok(bodies.slice(before).some((body) => body.includes('"OPEN"')));
  assert.ok(bodies.length - before < 100, `${bodies.length - before} requests`);
});

const READ_ONLY_GET = ['EVAL_RO', "return redis.call('GET', KEYS[1])", 1, 'key'];

test('reads that cannot be logged see earlier writes, and do not delay later ones', async () => {
  const { kv, bodies } = await spiedStore();
  const before = bodies.length;
  const reads = times(200, () => Promise.all([kv.incr('key'), kv.command(READ_ONLY_GET)]).then(([, text]) => Number(text)));
  assert.deepEqual((await Promise.all(reads)).filter((seen, i) => seen <= i), []);
  assert.ok(bodies.length - before < 10, `${bodies.length - before} requests`);
});

test('a backlog of large reads between writes takes few requests', async () => {
  const { kv, bodies } = await spiedStore();
  await kv.set('key', LARGE);
  const before = bodies.length;
  await Promise.all(times(150, () => [kv.expire('key', 100000), kv.get('key').then((value) => assert.equal(value, LARGE))]).flat());
  // Halving the backlog takes about 15 requests, whereas 1 MiB at a time would take 60.
  assert.ok(bodies.length - before < 30, `${bodies.length - before} requests`);
});

test('scans follow the writes of more keys than they examine', async () => {
  const kv = http.project(projectName(), { create: true });
  const writes = [kv.set('first', LARGE), ...times(1000, (i) => kv.set(`key:${i}`, i))];
  assert.deepEqual(await Promise.all([kv.count('first'), kv.count('key:')]), [1, 1000]);
  await Promise.all(writes);
});

test('a read whose reply is too large does not return the value of a later write', async () => {
  const { kv } = await spiedStore(undefined, { maxReply: 100000 });
  await kv.set('key', LARGE);
  const calls = [kv.expire('key', 100000), kv.get('key').catch(({ code }) => code), kv.set('key', 'later')];
  assert.deepEqual(await Promise.all(calls), [true, 'TOO_BIG', undefined]);
});

// Returns a kv with a large value, which loses the reply to the first request that writes 'later'.
async function lossyHandle() {
  let losses = 0;
  const { kv } = await spiedStore(async (body, send) => {
    const response = await send();
    return body.includes('later') && losses++ === 0 ? response.arrayBuffer().then(() => Promise.reject(new Error('lost'))) : response;
  });
  await kv.set('key', LARGE);
  return kv;
}

// Its messages arrive at once, so the calls of several guests share a request.
function promptGuest(kv) {
  const [near, far] = [new EventEmitter(), new EventEmitter()];
  const port = (own, other) => Object.assign(own, { postMessage: (message) => other.emit('message', message) });
  serveKv(kv, port(near, far));
  return connectGuest(port(far, near));
}

test('a lost reply fails a read of a guest only if that guest has written since', async () => {
  const reads = [
    (kv) => kv.get('key'), (kv) => kv.getMany(['key', 'other']).then(([value]) => value),
    (kv) => kv.getVersioned('key').then(({ value }) => value), (kv) => kv.command(['GETRANGE', 'key', 0, -1]).then(JSON.parse),
  ];
  const writes = [(kv) => kv.set('key', 'later'), (kv) => kv.setMany({ key: 'later' }), (kv) => kv.atomic().set('key', 'later').commit()];
  for (const [i, read] of reads.entries()) {
    for (const isOwnWrite of [false, true]) {
      const kv = await lossyHandle();
      const [reader, writer] = [await promptGuest(kv), await promptGuest(kv)];
      const first = writer.expire('key', 100000);
      const results = times(12, () => read(reader).then((value) => value.length, ({ code }) => code));
      await Promise.all([first, writes[i % writes.length](isOwnWrite ? reader : writer)]);
      assert.deepEqual(new Set(await Promise.all(results)), new Set([LARGE.length, isOwnWrite ? 'TIMEOUT' : 'later'.length]), String(read));
    }
  }
});

test('a read whose result was lost and not kept does not return the value of a later write', async () => {
  const kv = await lossyHandle();
  const first = kv.expire('key', 100000);
  const reads = times(12, () => kv.get('key').then((value) => value.length, ({ code }) => code));
  await Promise.all([first, kv.set('key', 'later')]);
  assert.deepEqual(new Set(await Promise.all(reads)), new Set([LARGE.length, 'TIMEOUT']));
});

test('large results of scripts neither fill the session nor stay in it', async () => {
  const { kv, bodies } = await spiedStore();
  await kv.setText('key', LARGE);
  const before = bodies.length;
  const lengths = times(60, () => kv.command(['EVAL', "return redis.call('GET', KEYS[1])", 1, 'key']).then((text) => String(text).length));
  assert.deepEqual(await Promise.all(lengths), times(60, () => LARGE.length));
  assert.ok(bodies.length - before < 8, `${bodies.length - before} requests`);
  await until(async () => /"(\d+)","DONE","\1","AFTER","0","EXISTS"/.test(bodies.at(-1)), 'the acknowledgement');
});

test('queues and streams keep their order on handles that do not read at the leader', async (context) => {
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  const handleOf = (store, consistency) => store.project(projectName(), { create: true, consistency });
  serveKv(handleOf(addon, 'session'), port1);
  const sessions = [handleOf(addon, 'session'), handleOf(http, 'session'), await connectGuest(port2)];
  for (const kv of [...sessions, handleOf(addon, 'eventual'), handleOf(http, 'eventual')]) {
    const queue = kv.queue('jobs');
    await Promise.all([kv.set('large', LARGE), kv.clear(), queue.add(1, { id: 'a' })]);
    await Promise.all([kv.deletePrefix('kv:queue:other'), kv.queue('other').add(1, { id: 'b' })]);
    const [, ...jobs] = await Promise.all([queue.add(LARGE, { id: 'c' }), queue.get('c'), queue.get('a'), kv.queue('other').get('b')]);
    assert.deepEqual(jobs.map((job) => job?.id), ['c', 'a', 'b']);
  }
  for (const kv of sessions) {
    const [, stream] = await Promise.all([kv.set('stream', LARGE), kv.getStream('stream')]);
    assert.notEqual(stream, null);
    await stream.cancel();
  }
});

test('calls keep their order while the leader is killed', async (context) => {
  const handles = await handlesOf(context, projectName());
  const victim = await leader();
  await Promise.all(handles.map(({ kv, key }) => kv.set(key, 0)));
  // A script that leads its key's queue is not retried, so the loss of its connection would leave its outcome unknown.
  const step = (kv, key, i) => (i % 2 === 0 ? COUNTS[(i / 2) % 3](kv, key) : kv.get(key));
  const sums = handles.map(({ kv, key }) => times(600, (i) => step(kv, key, i)));
  await sums[0][5];
  kill(victim);
  assert.deepEqual(await Promise.all(sums.map((calls) => Promise.all(calls))), handles.map(() => times(600, (i) => (i >> 1) + 1)));
  await restart(victim);
});
