// ioredis with `new Redis()`, connected to a node that does not lead.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import Redis from 'ioredis';
import { kill, leader, nodes, pauses, prefix, restart, sleep, until } from './lib/cluster.mjs';

const chief = await leader();
const own = nodes().find(({ id }) => id !== chief.id);
const opened = [];

function open(options = {}) {
  const client = new Redis({ host: '127.0.0.1', port: own.port, ...options });
  opened.push(client);
  return client;
}

after(() => opened.forEach((client) => client.disconnect()));

const redis = open();

test('pipelines keep their order, errors among the answers', async () => {
  const k = prefix();
  const answers = await redis
    .pipeline()
    .set(k, 'one')
    .get(k)
    .incr(k)
    .append(k, '!')
    .get(k)
    .exec();
  assert.deepEqual(answers.map(([error, value]) => error?.message ?? value), [
    'OK',
    'one',
    'ERR value is not an integer or out of range',
    4,
    'one!',
  ]);
});

test('values, pipelined by the client', async () => {
  const k = prefix();
  const auto = open({ enableAutoPipelining: true });
  const values = [Buffer.from([0, 255, 13, 10, 128]), Buffer.alloc(3 << 20, 'v'), ...Array(500).fill(Buffer.from('ü'))];
  await Promise.all(values.map((value, i) => auto.set(`${k}-${i}`, value)));
  assert.deepEqual(await Promise.all(values.map((_, i) => auto.getBuffer(`${k}-${i}`))), values);
});

test('scans', async () => {
  const k = prefix();
  await Promise.all(Array.from({ length: 300 }, (_, i) => redis.set(`${k}:${i}`, i)));
  const found = new Set();
  for await (const keys of redis.scanStream({ match: `${k}:*`, count: 20 })) {
    keys.forEach((key) => found.add(key));
  }
  assert.equal(found.size, 300);
  assert.equal((await redis.keys(`${k}:1?`)).length, 10);
});

test('user names are projects', async () => {
  const k = prefix();
  const one = open({ username: 'project-one', password: 'token' });
  const two = new Redis(`redis://project-two:token@127.0.0.1:${own.port}`);
  opened.push(two);
  await one.set(k, '1');
  assert.equal(await two.get(k), null);
  assert.equal(await one.get(k), '1');
  assert.equal(await two.flushdb(), 'OK');
  assert.equal(await one.dbsize(), 1);
  await one.flushdb();
});

test('a replica answers eventual reads', async () => {
  const k = prefix();
  await redis.set(k, 'v');
  const reader = open({ readOnly: true });
  await until(async () => (await reader.get(k)) === 'v', 'the replica to have it');
  assert.equal(await reader.call('CONSISTENCY'), 'EVENTUAL');
});

test('keyspace events', async () => {
  const k = prefix();
  const subscriber = open();
  const seen = [];
  subscriber.on('message', (channel, event) => seen.push([channel, event]));
  subscriber.on('pmessage', (pattern, channel, event) => seen.push([pattern, channel, event]));
  const channel = `__keyspace@0__:${k}`;
  assert.equal(await subscriber.subscribe(channel), 1);
  assert.equal(await subscriber.psubscribe(`${channel}-*`), 2);
  await redis.set(k, 'v');
  await redis.expire(k, 100);
  await redis.set(`${k}-2`, 'v');
  await redis.del(k);
  await until(() => seen.length === 4, 'four events');
  assert.deepEqual(seen, [
    [channel, 'set'],
    [channel, 'expire'],
    [`${channel}-*`, `${channel}-2`, 'set'],
    [channel, 'del'],
  ]);
  assert.equal(await subscriber.unsubscribe(channel), 1);
  await subscriber.punsubscribe();
  assert.equal(await subscriber.get(`${k}-2`), 'v'); // an ordinary connection again
});

test('transactions', async () => {
  const k = prefix();
  const answers = await redis.multi().set(k, '1').incr(k).get(k).exec();
  assert.deepEqual(answers, [[null, 'OK'], [null, 2], [null, '2']]);
  // A command that fails does not undo the others, as in Redis.
  const mixed = await redis.multi().set(k, 'text').incr(k).append(k, '!').exec();
  assert.deepEqual(mixed.map(([error, value]) => error?.message ?? value), [
    'OK',
    'ERR value is not an integer or out of range',
    5,
  ]);
  await assert.rejects(redis.multi().set(k, 'x').set(k).exec(), {
    message: 'EXECABORT Transaction discarded because of previous errors.',
  });
  assert.equal(await redis.get(k), 'text!');
  await redis.multi({ pipeline: false });
  assert.equal(await redis.set(k, 'dropped'), 'QUEUED');
  assert.equal(await redis.discard(), 'OK');
  assert.equal(await redis.get(k), 'text!');
});

test('a transaction whose watched key changed does nothing', async () => {
  const k = prefix();
  const other = open();
  await redis.watch(k);
  await other.set(k, 'theirs');
  assert.equal(await redis.multi().set(k, 'ours').exec(), null);
  assert.equal(await redis.get(k), 'theirs');
  await redis.watch(k);
  assert.deepEqual(await redis.multi().set(k, 'ours').exec(), [[null, 'OK']]);
  await redis.watch(k);
  await other.set(k, 'theirs');
  await redis.unwatch();
  assert.deepEqual(await redis.multi().get(k).exec(), [[null, 'theirs']]);
});

test("the leader's end is a pause, not an error", async (context) => {
  const k = prefix();
  const pause = pauses();
  let acknowledged = 0;
  kill(chief);
  for (let i = 0; i < 50; i++) {
    acknowledged = await redis.incr(k);
    pause.tick();
  }
  pause.report(context);
  assert.equal(acknowledged, 50); // nothing was carried out twice
  await restart(chief);
  assert.equal(await redis.get(k), '50');
});

test('the client comes back when its own node does', async () => {
  const k = prefix();
  const written = [];
  const events = [];
  const subscriber = open();
  subscriber.on('pmessage', (_pattern, _channel, event) => events.push(event));
  await subscriber.psubscribe(`__keyspace@0__:${k}-after`);
  let ready = false;
  redis.once('close', () => redis.once('ready', () => { ready = true; }));
  kill(own);
  const writes = (async () => {
    for (let i = 0; !ready; i++) {
      await redis.set(`${k}-${i}`, i);
      written.push(i);
      await sleep(10);
    }
  })();
  await sleep(300);
  await restart(own);
  await writes;
  const values = await Promise.all(written.map((i) => redis.get(`${k}-${i}`)));
  assert.deepEqual(values, written.map(String));
  // Its subscriptions come back as well; what happened in between is lost, as in Redis.
  await until(async () => {
    await redis.incr(`${k}-after`);
    return events.includes('incrby');
  }, 'events again');
});
