// Project administration and creation on first use, in a cluster that requires authentication.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { createRequire } from 'node:module';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from 'invoke-kv/guest';
import { serveKv } from 'invoke-kv/host';
import { createKeyv } from 'invoke-kv/keyv';
import { AsyncFunction, examplesOf } from './lib/examples.mjs';
import { kill, leader, open, projectName } from './lib/store.mjs';

const PLATFORM = { user: 'invoke', secret: process.env.IKV_PLATFORM ?? '', timeout: 60000 };
const MISSING = { code: 'AUTH', reason: 'no_project', outcome: 'not-done' };
const platform = await open(PLATFORM);
const anonymous = await open({ timeout: 60000 });
const { projects } = platform;

test('a project is created once, limited, listed and deleted', async () => {
  const name = projectName();
  const kv = platform.project(name);
  await assert.rejects(kv.set('a', 1), MISSING);
  assert.deepEqual([await projects.create(name, { quotaBytes: 0 }), await projects.create(name, { quotaBytes: 99 })], [true, false]);
  await assert.rejects(kv.set('a', 1), { code: 'QUOTA' });
  await projects.setQuota(name, 100);
  await kv.set('a', 1);
  const { keys, usedBytes, quotaBytes } = await projects.usage(name);
  assert.deepEqual([keys, usedBytes, quotaBytes], [1, 2, 100]);
  const others = Array.from({ length: 1000 }, projectName);
  await Promise.all(others.map((other) => projects.create(other)));
  assert.deepEqual(new Set(await Readable.from(projects.list()).toArray()), new Set([name, ...others]));
  assert.deepEqual([await projects.delete(name), await projects.delete(name)], [true, false]);
  const calls = [projects.usage(name), projects.setQuota(name, 1), projects.addToken(name), projects.listTokens(name)];
  await Promise.all(calls.map((call) => assert.rejects(call, MISSING)));
});

test('limits are set, and usage is read by day', async () => {
  const name = projectName();
  const kv = platform.project(name, { create: true });
  await kv.set('a', 1);
  await projects.setLimits(name, { requestsPerSecond: 500, maxConnections: 9, scriptTimeMs: 200, maxWork: 2e6 });
  await projects.setLimits(name, { maxConnections: null, state: 'readonly', redeliver: true, clusterEnabled: false });
  assert.deepEqual(await projects.limits(name), {
    requestsPerSecond: 500, maxConnections: null, state: 'readonly', scriptTimeMs: 200, maxWork: 2e6, redeliver: true, maxmemoryPolicy: {},
    clusterEnabled: false,
  });
  for (const clusterEnabled of [true, null]) {
    await projects.setLimits(name, { clusterEnabled });
    assert.equal((await projects.limits(name)).clusterEnabled, clusterEnabled);
  }
  await assert.rejects(projects.setLimits(name, { clusterEnabled: /** @type {any} */ ('no') }), TypeError);
  await assert.rejects(kv.set('a', 2), { code: 'PERMISSION', message: /read-only/ });
  await assert.rejects(kv.usage({ from: 'today' }), TypeError);
  const { port1, port2 } = new MessageChannel();
  serveKv(kv, port1);
  for (const each of [kv, await connectGuest(port2)]) {
    const { keys, days } = await each.usage({ from: '2000-01-01' });
    assert.deepEqual([keys, days.length, days[61].storedBytes], [1, 62, 2]);
  }
  port1.close();
  await projects.delete(name);
  const { date } = (await projects.dailyUsage(name))[9];
  assert.deepEqual(await projects.dailyUsage(name, { from: date, to: date }), [
    { date, reads: 0, writes: 0, bytesReceived: 0, bytesSent: 0, scriptCpuMicroseconds: 0, refused: 0, storedBytes: 0, extraWork: 0, evictedKeys: 0 },
  ]);
});

test('tokens are added, listed and revoked', async () => {
  const name = projectName();
  await projects.create(name);
  const writer = await projects.addToken(name);
  const reader = await projects.addToken(name, { readOnly: true, ttl: 3600000 });
  const kv = anonymous.project(name, { token: writer.token });
  await kv.set('a', 1);
  await assert.rejects(anonymous.project(name, { token: reader.token }).set('a', 2), { code: 'PERMISSION' });
  await assert.rejects(anonymous.projects.delete(name), { code: /^(AUTH|PERMISSION)$/ });
  const listed = (await projects.listTokens(name)).map(({ id, readOnly, createdAt, expiresAt }) => [id, readOnly, expiresAt && expiresAt - createdAt]);
  assert.deepEqual(new Set(listed), new Set([[writer.id, false, null], [reader.id, true, 3600000]]));
  assert.deepEqual([await projects.revokeToken(name, writer.id), await projects.revokeToken(name, writer.id)], [true, false]);
  await assert.rejects(kv.get('a'), { code: 'AUTH' });
});

test('a client without a credential cannot tell which projects exist', async () => {
  const [present, absent] = [projectName(), projectName()];
  await projects.create(present);
  const store = await open({ timeout: 60000 });
  const errorsFor = (name) => Promise.all([
    store.project(name, { token: 'wrong' }).get('a'), store.project(name, { create: true }).get('a'),
    store.projects.usage(name), store.projects.create(name),
  ].map((call) => call.catch(({ code, reason, message }) => [code, reason, message.replaceAll(name, '')])));
  const errors = await errorsFor(present);
  assert.deepEqual(await errorsFor(absent), errors);
  assert.deepEqual(errors.map(([, reason]) => reason), ['wrong_credential', ...Array(3).fill('not_authenticated')]);
  await assert.rejects(projects.usage(absent), MISSING);
  await assert.rejects(open({ ...PLATFORM, secret: PLATFORM.secret.slice(0, -8) + 'mistyped' }), { code: 'AUTH', reason: 'wrong_credential' });
});

test('the platform role cannot manage the cluster or its credentials', async () => {
  await assert.rejects(platform.command(['CLUSTER', 'REBALANCE']), { code: 'PERMISSION' });
  await assert.rejects(platform.command(['CREDENTIAL', 'CREATE', 'other', 'ADMIN']), { code: 'PERMISSION' });
});

test('the steps of the platform guide run in order', async () => {
  const store = await open(PLATFORM);
  const [sandbox, ipc] = [new EventEmitter(), new EventEmitter()];
  sandbox.on('kv_to_guest', (message) => setImmediate(() => ipc.emit('kv_to_guest', message)));
  ipc.on('kv_to_host', (message) => setImmediate(() => sandbox.emit('kv_to_host', message)));
  const worker = /** @type {any} */ ({});
  const busy = store.project(projectName(), { create: true });
  await busy.atomic().enqueue('now', 1).enqueue('later', 1, { delay: 3600000 }).commit();
  const started = [];
  const scope = {
    store, sandbox, ipc, projectId: projectName(), globalThis: worker, startUnlessRunning: (...due) => started.push(due),
    get guest() {
      return worker.kv;
    },
    require: (name) => (name === 'invoke-kv' ? { connect: () => store } : createRequire(import.meta.url)(name)),
  };
  // Several blocks extend Invoke's executeSandbox() and its cleanup(), so they share one scope.
  const blocks = examplesOf('../../../docs/platforms.md');
  const inExecute = blocks.filter((code) => /const (endings|onKvList|session) =/.test(code));
  const inCleanup = blocks.filter((code) => /^\s*(endings\.forEach|sandbox\.off|void session\.close)/.test(code));
  assert.deepEqual([inExecute.length, inCleanup.length], [3, 3]);
  const execute = `${inExecute.join('\n')}\nfunction cleanup() {\n${inCleanup.join('\n')}}`;
  const steps = blocks.map((code) => (code === inExecute.at(-1) ? execute : code));
  for (const code of steps.filter((step) => !inExecute.includes(step) && !inCleanup.includes(step))) {
    await new AsyncFunction(...Object.keys(scope), `{\n${code}}`)(...Object.values(scope));
  }
  assert.deepEqual(started, [[busy.name, 'now']]);
  assert.equal(await worker.kv.incr('visits'), 1);
  sandbox.emit('ready');
  await assert.rejects(worker.kv.get('visits'), { code: 'CLOSED' });
});

test('invalid arguments are refused', async () => {
  const untyped = /** @type {any} */ (projects);
  await assert.rejects(untyped.delete(), TypeError);
  await assert.rejects(untyped.create('a', { quota: 1 }), TypeError);
  await assert.rejects(untyped.addToken('a', { readOnly: 'no' }), TypeError);
  await assert.rejects(projects.addToken('a', { ttl: 0 }), RangeError);
  await assert.rejects(projects.setQuota('a', -1), RangeError);
  await assert.rejects(projects.revokeToken('a', 'ikv_secret'), TypeError);
  await assert.rejects(projects.create('a', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  assert.throws(() => platform.project('a', { create: true, token: 't' }), TypeError);
});

test('any kind of call creates the project on first use, also after a deletion', async (context) => {
  const kv = platform.project(projectName(), { create: true });
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  serveKv(kv, port1);
  const guest = await connectGuest(port2);
  const watch = kv.watch();
  await kv.set('first', 1);
  assert.equal((await Readable.from(watch).find(({ type }) => type === 'change')).key, 'first');
  for (const call of [
    async () => assert.equal(await kv.get('first'), null),
    async () => assert.equal(await guest.incr('n'), 1),
    () => kv.setMany([['a', 1, 3600000]]),
    () => kv.list().next(),
    () => createKeyv({ store: platform, namespace: kv.name, create: true }).set('a', 1, '3600000'),
  ]) {
    assert.equal(await projects.delete(kv.name), true);
    await call();
  }
  assert.ok(Number.isFinite(await kv.ttl('a')));
  assert.equal(await platform.project(projectName(), { create: true, consistency: 'eventual' }).get('a'), null);
});

test('calls keep their order while their project is being created', async () => {
  const kv = platform.project(projectName(), { create: true });
  const large = 'x'.repeat(300000);
  const calls = [kv.get('n'), kv.set('n', large), kv.atomic().delete('n').commit().then(({ ok }) => ok), kv.incr('n'), kv.get('n')];
  assert.deepEqual(await Promise.all(calls), [null, undefined, true, 1, 1]);
});

test('concurrent first calls take effect once while the leader is killed', async () => {
  const stores = [await open(PLATFORM), await open(PLATFORM)];
  const names = Array.from({ length: 20 }, projectName);
  const victim = await leader();
  // The stores have a session, so their first writes leave before the projects exist.
  await Promise.all(stores.map((store) => store.project(projectName(), { create: true }).set('a', 1)));
  setTimeout(() => kill(victim), 1);
  await Promise.all(names.flatMap((name) => [...stores, ...stores].map((store) => store.project(name, { create: true }).incr('n'))));
  assert.deepEqual(await Promise.all(names.map((name) => platform.project(name).get('n'))), names.map(() => 4));
});
