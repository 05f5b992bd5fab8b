// Runs session and rate-limit handlers for 50 projects, each of which awaits one call at a time.
//
//     node handlers.mjs package|ioredis|redis|shared PORT...
//
// It prints the invocations per second, and the median time from connecting to the first reply.
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { performance } from 'node:perf_hooks';

/**
 * @typedef {object} Kv
 * @property {(key: string) => Promise<unknown>} get
 * @property {(key: string, value: unknown, ttlMs: number) => Promise<unknown>} set
 * @typedef {{ kvs: Kv[], close: () => Promise<unknown> }} Client
 * @typedef {() => Promise<void>} Handler
 */

const PROJECTS = Array.from({ length: 50 }, (_, i) => `project-${i}`);
const HOUR_MS = 3_600_000;
const [, , clientName, ...ports] = process.argv;

/** @param {string} folder */
const requireFrom = (folder) => createRequire(new URL(`../../${folder}/package.json`, import.meta.url));
const { connect } = requireFrom('client/nodejs')('invoke-kv');
const { Redis } = requireFrom('tests/clients')('ioredis');

/** @param {string[]} projects @returns {Promise<Client>} */
async function openPackage(projects) {
  const store = await connect({ nodes: ports.map((port) => `127.0.0.1:${port}`) });
  return { kvs: projects.map((name) => store.project(name)), close: () => store.close() };
}

let connectionCount = 0;

/** Opens a connection for each project, or one shared connection with automatic pipelining. Redis
 * has no projects, so a key prefix stands in for them.
 * @param {string[]} projects @returns {Promise<Client>} */
async function openIoredis(projects) {
  const isShared = clientName === 'shared';
  const connections = (isShared ? projects.slice(0, 1) : projects).map(
    (name) =>
      new Redis({
        host: '127.0.0.1',
        port: Number(ports[connectionCount++ % ports.length]),
        enableAutoPipelining: isShared,
        ...(clientName === 'ioredis' ? { username: name, password: '-' } : {}),
      }),
  );
  return {
    kvs: projects.map((name, i) => {
      const redis = connections[i % connections.length];
      return {
        get: async (key) => JSON.parse(await redis.get(`${name}:${key}`)),
        set: (key, value, ttlMs) => redis.set(`${name}:${key}`, JSON.stringify(value), 'PX', ttlMs),
      };
    }),
    close: () => Promise.all(connections.map((redis) => redis.quit())),
  };
}

const open = clientName === 'package' ? openPackage : openIoredis;

/** One invocation in five creates a session, and the others validate it.
 * @param {Kv} kv @returns {Handler} */
function session(kv) {
  let calls = 0;
  let key = '';
  return async () => {
    if (calls++ % 5 === 0) {
      key = `session:${randomUUID()}`;
      await kv.set(key, { userId: calls, createdAt: Date.now() }, 24 * HOUR_MS);
    } else if (!(await kv.get(key))) {
      throw new Error(`${key} is missing`);
    }
  };
}

/** No caller reaches its limit, so every invocation reads and writes.
 * @param {Kv} kv @returns {Handler} */
function rateLimit(kv) {
  let calls = 0;
  return async () => {
    const key = `ratelimit:${calls++ % 500}`;
    await kv.set(key, Number((await kv.get(key)) ?? 0) + 1, HOUR_MS);
  };
}

/** @param {Handler[]} handlers @param {number} durationMs @returns {Promise<number>} */
async function rate(handlers, durationMs) {
  const started = performance.now();
  let count = 0;
  await Promise.all(
    handlers.map(async (handler) => {
      for (; performance.now() < started + durationMs; count++) await handler();
    }),
  );
  return (count * 1000) / (performance.now() - started);
}

/** @returns {Promise<number>} */
async function connectMs() {
  const times = [];
  for (const project of PROJECTS) {
    const started = performance.now();
    const client = await open([project]);
    await Promise.all(client.kvs.map((kv) => kv.get('ratelimit:0')));
    times.push(performance.now() - started);
    await client.close();
  }
  return times.sort((a, b) => a - b)[times.length / 2];
}

const { kvs, close } = await open(PROJECTS);
await rate(kvs.map(session), 1000); // Warms up the JIT compiler.
const rates = {
  session: await rate(kvs.map(session), 1000),
  rateLimit: await rate(kvs.map(rateLimit), 1000),
};
await close();
console.log(JSON.stringify({ ...rates, connectMs: await connectMs() }));
