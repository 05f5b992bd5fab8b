// The calls of one handle on one key take effect in order, on every transport.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from 'invoke-kv/guest';
import { serveKv } from 'invoke-kv/host';
import { urls } from './lib/over-fetch.mjs';
import { kill, leader, open, projectName, restart, until } from './lib/store.mjs';

const PLATFORM = { user: 'invoke', secret: process.env.IKV_PLATFORM ?? '', timeout: 60000 };
const LARGE = 'x'.repeat(300000);
const addon = await open(PLATFORM);
const http = await open({ ...PLATFORM, nodes: urls() });
const times = (length, make) => Array.from({ length }, (_, i) => make(i));

// Returns a handle of the project on each transport, with the keys that it uses.
async function handlesOf(context, name, strictOrder = false) {
  const options = { create: true, strictOrder };
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  serveKv(addon.project(name, options), port1);
  const handles = [addon.project(name, options), http.project(name, options), await connectGuest(port2)];
  return handles.map((kv, i) => ({ kv, key: `key${i}` }));
}

// Mixes calls that can share a transaction with calls that cannot.
const count = (kv, key, i) => (i % 3 === 2
  ? kv.atomic().sum(key, 1).get(key).commit().then(({ entries }) => entries.get(key)?.value)
  : kv.incr(key));

test('small calls, reads and clear() do not overtake a large write', async (context) => {
  for (const { kv, key } of await handlesOf(context, projectName())) {
    const results = await Promise.all([
      kv.set(key, LARGE), kv.delete(key), kv.has(key),
      kv.setMany({ other: LARGE, [key]: 1 }), kv.getVersioned(key).then((entry) => entry?.value), kv.list(key).next(),
      kv.set(key, LARGE), kv.clear(), kv.getMany([key, 'other']), kv.incr(key),
    ]);
    assert.deepEqual(results, [undefined, true, false, undefined, 1, { value: key, done: false }, undefined, undefined, [null, null], 1]);
  }
});

test('a call that fails does not affect those that were sent with it', async (context) => {
  const name = projectName();
  await addon.projects.create(name, { quotaBytes: 100000 });
  for (const { kv, key } of await handlesOf(context, name)) {
    const calls = [kv.set(key, 'text'), kv.incr(key), kv.command(['LPUSH', key, 1]), kv.set(key, 1), kv.command(['GET', key, 'surplus']),
      kv.incr(key), kv.set(key, LARGE), kv.get(key)];
    assert.deepEqual(await Promise.all(calls.map((call) => call.catch(({ code }) => code))),
      [undefined, 'REFUSED', 'WRONG_TYPE', undefined, 'REFUSED', 2, 'QUOTA', 2]);
  }
});

test('concurrent random reads get their own replies', async (context) => {
  for (const { kv, key } of await handlesOf(context, projectName())) {
    await kv.command(['SADD', key, ...times(100, (i) => i)]);
    assert.ok(new Set(await Promise.all(times(50, () => kv.command(['SRANDMEMBER', key])))).size > 1);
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
});

test('calls keep their order while the leader is killed', async (context) => {
  const handles = await handlesOf(context, projectName(), true);
  const victim = await leader();
  await Promise.all(handles.map(({ kv, key }) => kv.set(key, 0)));
  const sums = handles.map(({ kv, key }) => times(90, (i) => count(kv, key, i)));
  await sums[0][5];
  kill(victim);
  assert.deepEqual(await Promise.all(sums.map((calls) => Promise.all(calls))), handles.map(() => times(90, (i) => i + 1)));
  await restart(victim);
});
