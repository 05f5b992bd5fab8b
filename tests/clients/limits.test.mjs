// Rate limits and locks as npm has them, unchanged: they send scripts in Lua. Limits hold to the unit
// under many clients at once, and while the leader dies; a lock has one holder.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import fastifyLimit from '@fastify/rate-limit';
import { redisStorage } from '@better-auth/redis-storage';
import { betterAuth } from 'better-auth';
import { memoryAdapter } from 'better-auth/adapters/memory';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import Fastify from 'fastify';
import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import Redlock from 'redlock';
import { kill, leader, nodes, prefix, restart, sleep } from './lib/cluster.mjs';

const CLIENTS = 50;
const chief = await leader();
const own = nodes().find(({ id }) => id !== chief.id);
const opened = [];

// Connected to a node that does not lead, unless another one is named.
function open(port = own.port) {
  const client = new Redis({ host: '127.0.0.1', port });
  opened.push(client);
  return client;
}

const redis = open();
const modern = await createClient({ url: `redis://127.0.0.1:${own.port}` }).connect();

after(() => {
  opened.forEach((client) => client.disconnect());
  modern.destroy();
});

// How many of `n` calls at once give true.
async function count(n, call) {
  const results = await Promise.all(Array.from({ length: n }, (_, i) => call(i)));
  return results.filter(Boolean).length;
}

const consume = (limiter, key) => limiter.consume(key).then(() => true, (reason) => {
  if (reason instanceof Error) {
    throw reason;
  }
  return false;
});

test('rate-limiter-flexible, with ioredis and node-redis', async () => {
  for (const options of [{ storeClient: redis }, { storeClient: modern, useRedisPackage: true }]) {
    const limiter = new RateLimiterRedis({ ...options, keyPrefix: prefix(), points: 30, duration: 600 });
    assert.equal(await count(2 * CLIENTS, () => consume(limiter, 'user')), 30);
    assert.equal((await limiter.get('user'))?.consumedPoints, 2 * CLIENTS);
    await limiter.delete('user');
    assert.equal(await consume(limiter, 'user'), true);
  }
});

test('rate-limiter-flexible, one connection for each client, to all nodes', async () => {
  const keyPrefix = prefix();
  const limiters = Array.from({ length: CLIENTS }, (_, i) => {
    const storeClient = open(nodes()[i % nodes().length].port);
    return new RateLimiterRedis({ storeClient, keyPrefix, points: 70, duration: 600 });
  });
  assert.equal(await count(4 * CLIENTS, (i) => consume(limiters[i % CLIENTS], 'user')), 70);
});

async function countRequests(app, n) {
  const server = app.listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  const url = `http://127.0.0.1:${server.address().port}/`;
  try {
    return await count(n, async () => (await fetch(url)).status === 200);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

test('express-rate-limit with rate-limit-redis', async () => {
  /** @type {any[]} as their READMEs have them */
  const senders = [(name, ...words) => redis.call(name, ...words), (...words) => modern.sendCommand(words)];
  for (const sendCommand of senders) {
    const app = express();
    const store = new RedisStore({ sendCommand, prefix: prefix() });
    app.use(rateLimit({ windowMs: 600000, limit: 20, store }));
    app.get('/', (req, res) => res.send('ok'));
    assert.equal(await countRequests(app, CLIENTS), 20);
  }
});

test('@fastify/rate-limit', async () => {
  const app = Fastify();
  await app.register(fastifyLimit, { max: 20, timeWindow: 600000, redis, nameSpace: prefix() });
  app.get('/', () => 'ok');
  assert.equal(await count(CLIENTS, async () => (await app.inject('/')).statusCode === 200), 20);
  await app.close();
});

test("better-auth's limiter", async () => {
  const auth = betterAuth({
    baseURL: 'http://localhost:3000',
    secret: 'a secret of thirty-two characters',
    database: memoryAdapter({ user: [], session: [], account: [], verification: [] }),
    secondaryStorage: redisStorage({ client: redis, keyPrefix: prefix() }),
    rateLimit: { enabled: true, window: 600, max: 20, storage: 'secondary-storage' },
  });
  const headers = { 'x-forwarded-for': '10.1.2.3' };
  const ask = () => auth.handler(new Request('http://localhost:3000/api/auth/get-session', { headers }));
  assert.equal(await count(CLIENTS, async () => (await ask()).status === 200), 20);
});

test('redlock: one holder at a time', async () => {
  const resource = prefix();
  let holders = 0;
  let turns = 0;
  await Promise.all(Array.from({ length: 10 }, async () => {
    const locks = new Redlock([open()], { retryCount: 1000, retryDelay: 20, retryJitter: 20 });
    for (let i = 0; i < 3; i += 1) {
      let lock = await locks.lock(resource, 20000);
      holders += 1;
      assert.equal(holders, 1);
      lock = await lock.extend(20000);
      await sleep(2);
      turns += 1;
      holders -= 1;
      await lock.unlock();
    }
  }));
  assert.equal(turns, 30);
});

test('a limit holds while the leader dies', async () => {
  // The client's own node must outlive it, and may have come to lead since the start.
  const killed = await leader();
  const storeClient = open(nodes().find(({ id }) => id !== killed.id).port);
  const limiter = new RateLimiterRedis({ storeClient, keyPrefix: prefix(), points: 600, duration: 6000 });
  let passed = 0;
  let asked = 0;
  await Promise.all(Array.from({ length: CLIENTS }, async () => {
    for (let i = 0; i < 20; i += 1) {
      asked += 1;
      if (asked === 300) {
        kill(killed);
      }
      const passes = await consume(limiter, 'user');
      passed += passes ? 1 : 0;
    }
  }));
  assert.equal(passed, 600);
  assert.equal((await limiter.get('user'))?.consumedPoints, 20 * CLIENTS);
  await restart(killed);
});
