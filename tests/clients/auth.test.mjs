// Both clients where authentication is required: projects with tokens.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import Redis from 'ioredis';
import { createClient } from 'redis';
import { leader, nodes, prefix, until } from './lib/cluster.mjs';

const chief = await leader();
const own = nodes().find(({ id }) => id !== chief.id);
const cleanups = [];

after(() => cleanups.forEach((cleanup) => cleanup()));

function ioredis(username, password) {
  const client = new Redis({ port: own.port, username, password, retryStrategy: null });
  client.on('error', () => {});
  cleanups.push(() => client.disconnect());
  return client;
}

async function nodeRedis(username, password, RESP = 2) {
  const socket = { host: '127.0.0.1', port: own.port, reconnectStrategy: false };
  const client = createClient({ username, password, socket, RESP });
  client.on('error', () => {});
  await client.connect();
  cleanups.push(() => client.isOpen && client.destroy());
  return client;
}

const admin = ioredis('admin', process.env.IKV_ADMIN);

async function newProject() {
  const name = prefix();
  return { name, token: await admin.call('PROJECT', 'CREATE', name, 'TOKEN', 'READWRITE') };
}

test('ioredis', async () => {
  const { name, token } = await newProject();
  const redis = ioredis(name, token);
  assert.equal(await redis.set('k', 'v'), 'OK');
  assert.equal(await redis.get('k'), 'v');
  const byUrl = new Redis(`redis://${name}:${token}@127.0.0.1:${own.port}`);
  cleanups.push(() => byUrl.disconnect());
  assert.equal(await byUrl.get('k'), 'v');
  const other = await newProject();
  assert.equal(await ioredis(other.name, other.token).get('k'), null);
});

for (const RESP of [2, 3]) {
  test(`node-redis, RESP${RESP}`, async () => {
    const { name, token } = await newProject();
    const client = await nodeRedis(name, token, RESP);
    assert.equal(await client.set('k', 'v'), 'OK');
    assert.equal(await client.get('k'), 'v');
    const other = await newProject();
    assert.equal(await (await nodeRedis(other.name, other.token, RESP)).get('k'), null);
  });
}

test('without a token, or with a wrong one', async () => {
  const { name } = await newProject();
  const nobody = new Redis({ port: own.port, enableReadyCheck: false });
  cleanups.push(() => nobody.disconnect());
  await assert.rejects(nobody.get('k'), { message: /^NOAUTH / });
  await assert.rejects(nobody.auth(name, 'wrong'), { message: /^WRONGPASS / });
  await assert.rejects(nodeRedis(name, 'wrong'), { message: /^WRONGPASS / });
  await assert.rejects(nodeRedis('nosuch', 'wrong'), { message: /^WRONGPASS / });
});

test('a project hears of its own ended sessions', async () => {
  const [one, other] = [await newProject(), await newProject()];
  const redis = ioredis(one.name, one.token);
  const reading = await admin.call('PROJECT', 'TOKEN', 'ADD', one.name, 'READONLY');
  const subscriber = ioredis(one.name, reading);
  const seen = [];
  subscriber.on('message', (channel, key) => seen.push([channel, key]));
  assert.equal(await subscriber.config('SET', 'notify-keyspace-events', 'Egx'), 'OK');
  await subscriber.subscribe('__keyevent@0__:expired', '__keyevent@0__:del');
  await ioredis(other.name, other.token).set('session:x', 'v', 'PX', 1);
  await redis.set('session:1', 'v', 'PX', 1);
  await until(() => seen.length > 0, 'the end of a session');
  await redis.set('session:2', 'v');
  await redis.del('session:2');
  await until(() => seen.length > 1, 'the end of another');
  assert.deepEqual(seen, [
    ['__keyevent@0__:expired', 'session:1'],
    ['__keyevent@0__:del', 'session:2'],
  ]);
  await redis.set('k', 'v');
  assert.match(await redis.info(), /^db0:keys=1,/m);
});
