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

const libraries = {
  '@upstash/redis': () => strings(onBoth(upstash)),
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
