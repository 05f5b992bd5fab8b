// Keeping the order of calls in the addon must not make calls fail, or wait without need.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { urls } from './lib/over-fetch.mjs';
import { open, projectName, until } from './lib/store.mjs';

const PLATFORM = { user: 'invoke', secret: process.env.IKV_PLATFORM ?? '', timeout: 30000 };
const READ = "return redis.call('GET', KEYS[1])";
const addon = await open(PLATFORM);
const times = (length, make) => Array.from({ length }, (_, i) => make(i));
const newKv = (store = addon) => store.project(projectName(), { create: true });

// A node serves its metrics from a periodic snapshot, which must be newer than this call.
async function currentMetrics(url) {
  const since = performance.now();
  for (;;) {
    const waitedMs = performance.now() - since;
    const page = await (await fetch(`${url}/metrics`)).text();
    if (1000 * Number(/^invokekv_snapshot_age_seconds\S* (\S+)$/m.exec(page)?.[1]) < waitedMs) return page;
    await sleep(50);
  }
}

// Adds up the matching series of all nodes.
async function metric(pattern) {
  const pages = await Promise.all(urls().map(currentMetrics));
  const lines = pages.join('\n').split('\n').filter((line) => pattern.test(line));
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}
const refusals = () => metric(/^invokekv_requests_total\{command="once",result="BUSY"/);

// A large write does not follow a small one in the pipeline, so these take many round trips.
const slowWrites = (write) => Promise.all(times(60, (i) => write(String(i).padEnd(i % 2 === 0 ? 0 : 300000))));

async function assertOvertakes(call, slow) {
  assert.equal(await Promise.race([call.then(() => 'call'), slow.then(() => 'slow writes')]), 'call');
  await slow;
}

test('a session that a store has replaced is closed', async () => {
  const store = await open(PLATFORM);
  const [opener, kv] = times(2, () => newKv(store));
  await opener.set('key', 0);
  await kv.setBytes('key', Buffer.alloc(200000));
  await sleep(1100); // The client does not replace a younger session.
  const sessions = () => metric(/^invokekv_once_sessions\{/);
  const [before, refused] = [await sessions(), await refusals()];
  // These requests are small, so they all leave before any of their large results can be acknowledged.
  await Promise.all(times(150, () => kv.command(['GETEX', 'key', 'PX', '600000'])));
  assert.ok(await refusals() > refused, 'the results have filled the session');
  await until(async () => await sessions() <= before, 'the replaced sessions to be closed');
});

test('large reads after small ones do not fill the session', async () => {
  const kv = newKv();
  await kv.setBytes('page', Buffer.alloc(200000));
  await Promise.all(times(100, () => Promise.all([kv.incr('n'), kv.get('n')])));
  const before = await refusals();
  const sizes = times(200, () => Promise.all([kv.expire('page', 600000), kv.getBytes('page')]).then(([, page]) => page?.length));
  assert.deepEqual(await Promise.all(sizes), times(200, () => 200000));
  assert.equal(await refusals(), before);
});

test('a backlog of large reads between writes joins the pipeline', async () => {
  const kv = newKv();
  await kv.setBytes('page', Buffer.alloc(1100000));
  const pair = () => Promise.all([kv.expire('page', 600000), kv.getBytes('page')]).then(([, page]) => page?.length);
  await Promise.all(times(3, pair)); // The handle learns the size of its reads.
  const numbered = () => metric(/^invokekv_requests_total\{command="once"/);
  const before = await numbered();
  assert.deepEqual(await Promise.all(times(150, pair)), times(150, () => 1100000));
  assert.ok(await numbered() - before > 160, 'reads have gone through the log, besides the writes');
});

test('large results of scripts do not fill the session', async () => {
  const kv = newKv();
  await kv.command(['SET', 'page', 'x'.repeat(200000)]);
  const before = await refusals();
  const sizes = times(100, () => kv.command(['EVAL', READ, 1, 'page']).then((page) => String(page).length));
  assert.deepEqual(await Promise.all(sizes), times(100, () => 200000));
  assert.equal(await refusals(), before);
});

test('the renewal of a lock does not wait for the calls that check the lock', async () => {
  const kv = newKv();
  const lock = await kv.lock('lock', { ttl: 600000 });
  assert.ok(lock);
  const slow = slowWrites((value) => kv.atomic().check(lock).set('key', value).commit());
  const renewal = kv.atomic().check(lock).expire('lock', 600000).commit();
  await assertOvertakes(renewal, slow);
  assert.equal((await renewal).ok, true);
  await lock.unlock();
});

test('the renewal of a lease does not wait for the calls on its queue', async () => {
  const kv = newKv();
  await kv.set('other', 1);
  const slow = slowWrites((value) => kv.command(['QADD', 'queue', value]));
  await assertOvertakes(kv.command(['QEXTEND', 'queue', 1, 1, 1000]), slow);
});

test('a read does not wait for an earlier read that waits for another key', async () => {
  const kv = newKv();
  await kv.set('b', 1);
  const slow = slowWrites((value) => kv.set('a', value));
  const both = kv.getMany(['a', 'b']);
  await assertOvertakes(kv.get('b'), slow);
  assert.deepEqual((await both).map(Number), [59, 1]);
});

test('a read-only script sees earlier writes, and does not delay later ones', async () => {
  const kv = newKv();
  await kv.set('b', 1);
  const slow = slowWrites((value) => kv.command(['SET', 'a', value]));
  const script = kv.command(['EVAL_RO', READ, 2, 'a', 'b']);
  await assertOvertakes(kv.set('b', 2), slow);
  assert.equal(Number(await script), 59);
});

test('a scan sees a write under its prefix that many other writes follow', async () => {
  const kv = newKv();
  const writes = [slowWrites((value) => kv.set('a', value)), kv.setMany({ a: 1, 'new:key': 1 }), ...times(600, (i) => kv.set(`other:${i}`, i))];
  assert.equal(await kv.count('new:'), 1);
  await Promise.all(writes);
});
