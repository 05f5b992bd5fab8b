// Each library connects once, to two nodes. The same clients must work before and after their project moves to a new
// shard, and after the third node, which leads that shard, is killed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UpstashRedisAdapter } from '@auth/upstash-redis-adapter';
import { Ratelimit } from '@upstash/ratelimit';
import { Redis as Upstash } from '@upstash/redis';
import { createClient } from '@vercel/kv';
import { Redis } from 'ioredis';
import { kill, nodes, prefix, until } from '../clients/lib/cluster.mjs';

const admin = new Redis({ host: '127.0.0.1', port: nodes()[0].port, username: 'admin', password: process.env.IKV_ADMIN });
const secret = await admin.call('PROJECT', 'CREATE', 'app', 'TOKEN', 'READWRITE');
// The split creates shard 1, whose preferred leader is the second node.
const [first, victim, last] = nodes();
const onBoth = (make) => [first, last].map(make);
const rest = ({ url }) => ({ url, token: `app:${secret}`, retry: { retries: 0 }, enableTelemetry: false });
const upstash = (node) => new Upstash(rest(node));

const strings = (clients) => async (id) => {
  const [a, b] = clients;
  assert.equal(await a.set(id, { city: 'Zürich' }, { ex: 600 }), 'OK');
  assert.deepEqual(await Promise.all([b.get(id), b.mget(id, 'absent')]), [{ city: 'Zürich' }, [{ city: 'Zürich' }, null]]);
  assert.deepEqual(await b.multi().set(id, 1).incrby(id, 2).exec(), ['OK', 3]);
  assert.deepEqual(await a.pipeline().keys(id).getdel(id).exists(id).exec(), [[id], 3, 0]);
};

const collections = (clients) => async (id) => {
  const [a, b] = clients;
  const [hash, list, set, zset, stream] = ['hash', 'list', 'set', 'zset', 'stream'].map((type) => `${id}:${type}`);
  const user = { name: 'Zoë', status: 'OK', tags: ['a'], visits: 2 };
  assert.equal(await a.hset(hash, user), 4);
  assert.deepEqual([await b.hgetall(hash), await b.hgetall(list)], [user, null]);
  assert.deepEqual(await b.hmget(hash, 'name', 'absent'), { name: 'Zoë', absent: null });
  assert.deepEqual(await b.hrandfield(hash, 4, true), user);
  assert.equal(await b.hincrbyfloat(hash, 'visits', 0.5), 2.5);
  assert.deepEqual(await b.hscan(hash, 0, { match: 'n*' }), ['0', ['name', 'Zoë']]);
  assert.deepEqual(await a.multi().rpush(list, { n: 1 }, 'x').lpop(list, 5).lpop(list, 5).exec(), [2, [{ n: 1 }, 'x'], null]);
  assert.deepEqual(await a.pipeline().sadd(set, 'a', 'b').smembers(set).smismember(set, ['a', 'c']).exec(), [2, ['a', 'b'], [1, 0]]);
  await a.zadd(zset, { score: 0.1, member: 'a' }, { score: 2, member: 'b' });
  assert.deepEqual(await b.zrange(zset, 0, -1, { withScores: true }), ['a', 0.1, 'b', 2]);
  assert.deepEqual([await b.zscore(zset, 'a'), await b.zmscore(zset, ['b', 'c']), await b.zpopmax(zset)], [0.1, [2, null], ['b', 2]]);
  assert.equal(await a.xadd(stream, '1-1', { to: 'Zoë' }), '1-1');
  assert.deepEqual(await b.xrange(stream, '-', '+'), { '1-1': { to: 'Zoë' } });
  assert.deepEqual(await b.xread(stream, '0'), [[stream, [['1-1', ['to', 'Zoë']]]]]);
  assert.equal(await b.type(zset), 'zset');
  await assert.rejects(b.get(hash), /WRONGTYPE/);
};

const libraries = {
  '@upstash/redis': () => strings(onBoth(upstash)),
  '@upstash/redis collections': () => collections(onBoth(upstash)),
  '@vercel/kv': () => strings(onBoth((node) => createClient(rest(node)))),

  async '@upstash/redis subscriptions'() {
    const [a, b] = onBoth(upstash);
    const received = [];
    const subscriber = b.subscribe('rest/news');
    subscriber.on('message', ({ message }) => received.push(message.id));
    await new Promise((resolve) => subscriber.on('subscribe', resolve));
    return async (id) => {
      await a.publish('rest/news', { id });
      await until(() => received.includes(id), 'the message');
    };
  },

  '@upstash/ratelimit': () => async (id) => {
    for (const kind of ['fixedWindow', 'slidingWindow']) {
      const options = { limiter: Ratelimit[kind](4, '10000 d'), prefix: kind, timeout: 0 };
      const limits = onBoth((node) => new Ratelimit({ redis: upstash(node), ephemeralCache: false, ...options }));
      const results = await Promise.all(Array.from({ length: 10 }, (_, i) => limits[i % 2].limit(id)));
      assert.equal(results.filter(({ success }) => success).length, 4);
    }
  },

  async '@auth/upstash-redis-adapter'() {
    const [a, b] = onBoth((node) => UpstashRedisAdapter(upstash(node)));
    const user = await a.createUser({ email: 'user@example.com', emailVerified: null });
    return async (id) => {
      await a.createSession({ sessionToken: id, userId: user.id, expires: new Date(Date.now() + 600000) });
      assert.equal((await b.getSessionAndUser(id)).user.email, user.email);
      await b.deleteSession(id);
      assert.equal(await a.getSessionAndUser(id), null);
    };
  },
};

const leaderOfChild = async () => Number((await admin.info('shards')).match(/^shard1:role=\w+,leader=(\d+)/m)?.[1] ?? 0);

const phases = {
  'across nodes'() {},
  async 'after a split'() {
    assert.equal(await admin.call('CLUSTER', 'ISOLATE', 'app'), 1);
    await until(async () => (await leaderOfChild()) === victim.id, 'the new shard to reach its preferred leader', 60000);
  },
  async 'after the leader is killed'() {
    kill(victim);
    await until(async () => [first.id, last.id].includes(await leaderOfChild()), 'a failover');
  },
};

const checks = await Promise.all(Object.entries(libraries).map(async ([name, start]) => ({ name, check: await start() })));
for (const [phase, begin] of Object.entries(phases)) {
  test(`concurrent REST writes have applied exactly once ${phase}`, async () => {
    let isOver = false;
    const writers = onBoth(async (node) => {
      const [client, key] = [upstash(node), prefix()];
      let count = 0;
      await until(async () => (assert.equal(await client.incr(key), ++count), isOver), 'the phase to end', 90000);
    });
    await Promise.all([...writers, Promise.resolve(begin()).finally(() => (isOver = true))]);
  });
  for (const { name, check } of checks) {
    test(`${name} works ${phase}`, { timeout: 40000 }, () => check(prefix()));
  }
}
