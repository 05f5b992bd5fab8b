// Many tenants with their own tokens share one store.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { leader, open, projectName, until } from './lib/store.mjs';

const timeout = 60000;
const admin = await open({ user: 'admin', secret: process.env.IKV_ADMIN, timeout });
const times = (length, make) => Promise.all(Array.from({ length }, (_, i) => make(i)));

async function tenant(store) {
  const name = projectName();
  await admin.projects.create(name);
  const { id, token } = await admin.projects.addToken(name);
  return { name, token, kv: store?.project(name, { token }), revoke: () => admin.projects.revokeToken(name, id) };
}

test('more tokens than an ordinary connection allows are in use at once', async () => {
  const store = await open({ timeout });
  const tenants = await times(1500, () => tenant(store));
  await Promise.all(tenants.map(({ kv, name }) => kv.set('owner', name)));
  assert.deepEqual(await Promise.all(tenants.map(({ kv }) => kv.get('owner'))), tenants.map(({ name }) => name));
});

test('a write overtakes the slow scripts of another project', async () => {
  const store = await open({ timeout });
  const [slow, quiet] = await times(2, () => tenant(store));
  let ended = 0;
  const scripts = times(3, () => slow.kv.command(['EVAL', 'while true do end', 0]).catch(() => ended++));
  await quiet.kv.set('key', 1);
  assert.ok(ended < 3);
  await store.close();
  await scripts;
  await admin.projects.delete(slow.name);
});

test('unawaited writes of a project keep their order across handles, one of which is revoked', async () => {
  const store = await open({ timeout });
  const { name, kv: revoked, revoke } = await tenant(store);
  const valid = await times(2, async () => store.project(name, { token: (await admin.projects.addToken(name)).token }));
  await revoke();
  const refused = [];
  const lengths = await times(400, (i) => {
    refused.push(assert.rejects((i % 2 ? revoked : store.project(name)).command(['DEL', 'list']), { code: 'AUTH' }));
    return valid[i % 2].command(['RPUSH', 'list', 'x'.repeat(i % 7 ? 1 : 50000)]);
  });
  await Promise.all(refused);
  assert.deepEqual(lengths, lengths.map((_, i) => i + 1));
});

test('revoked tokens that stay in use neither block logins nor hide a new leader', async () => {
  const store = await open({ timeout, topologyInterval: 100 });
  const old = await times(12, () => tenant(store));
  for (const { kv, revoke } of old) {
    await kv.set('key', 0);
    await revoke();
    for (let i = 0; i < 15; i++) await assert.rejects(kv.get('key'), { code: 'AUTH' });
  }
  const { name, token } = await tenant();
  const kv = store.project(name, { token, consistency: 'eventual' }); // Its reads are never redirected.
  let changes = 0;
  store.on('leader', () => changes++);
  const { id, port } = await leader();
  await admin.command(['CLUSTER', 'TRANSFER', 0, (id % 3) + 1], { node: `127.0.0.1:${port}` });
  await until(() => kv.get('key').then(() => changes > 0), 'the new topology');
});

test('watches open no connections, and one project cannot take all of them', async () => {
  const store = await open({ timeout });
  const [greedy, quiet] = await times(2, () => tenant(store));
  const descriptors = () => fs.readdirSync('/proc/self/fd').length;
  const start = async (kv, prefix) => {
    const events = kv.watch(prefix)[Symbol.asyncIterator]();
    assert.equal((await events.next()).value.type, 'ready');
    return events;
  };
  await quiet.kv.set('key', 0);
  const before = descriptors();
  await times(1000, (i) => start(greedy.kv, `${i}`));
  await assert.rejects(start(greedy.kv, 'more'), { code: 'BUSY' });
  const events = await start(quiet.kv, '');
  assert.ok(descriptors() <= before);
  await greedy.kv.set('1', 1);
  await quiet.kv.set('own', 1);
  for await (const { type, key } of events) {
    assert.notEqual(key, '1');
    if (type === 'change' && key === 'own') break;
  }
  await store.close();
});

test('a reply above maxReply fails only its own project', async () => {
  const store = await open({ timeout, maxReply: 65536 });
  const [large, quiet] = await times(2, () => tenant(store));
  await large.kv.set('key', 'x'.repeat(1 << 20));
  let isDone = false;
  const refused = assert.rejects(large.kv.get('key'), /maxReply/).finally(() => (isDone = true));
  do {
    assert.equal(await quiet.kv.command(['EVAL', 'return 1', 0]), 1); // A script is not retried.
  } while (!isDone);
  await refused;
});

test('the leader confirms to follower reads that a project is missing', async () => {
  for (const consistency of /** @type {const} */ (['session', 'eventual'])) {
    await assert.rejects(admin.project('missing', { consistency }).get('key'), { code: 'AUTH' });
  }
});
