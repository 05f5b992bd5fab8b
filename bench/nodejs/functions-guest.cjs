// The sandbox of `bench/run functions`. It inherits one socket for each project, and one for each concurrent invocation.
// It prints its process ID when it is ready. For each line of its input, it then runs a workload and prints the result.
'use strict';

const { once } = require('node:events');
const { Socket } = require('node:net');
const readline = require('node:readline');
const { overLines, Sandbox } = require('./functions-channels.cjs');

/** @typedef {{ get(key: string): Promise<any>, set(key: string, value: unknown, ttl?: number): Promise<unknown> }} Kv */

/** @type {{ lib: string, isMinimal: boolean, projects: number, calls: number }} */
const settings = JSON.parse(process.argv[2]);
const { connectGuest } = settings.isMinimal ? {} : require(`${settings.lib}/guest.js`);
const KEYS_PER_PROJECT = 4;
const KEYS = settings.projects * KEYS_PER_PROJECT;
const TTL_MS = 3600000;

/** @type {<Result>(count: number, run: (i: number) => Promise<Result>) => Promise<Result[]>} */
const times = (count, run) => Promise.all(Array.from({ length: count }, (_, i) => run(i)));
/** @param {number} limit */
const below = (limit) => Math.floor(Math.random() * limit);

/**
 * The least code that can send a command of docs/sandboxes.md and resolve a promise with its result.
 * @param {(receive: (reply: any) => void) => (message: object) => void} open returns the function that sends
 */
function minimalGuest(open) {
  const calls = new Map();
  let lastId = 0;
  const send = open((reply) => {
    if (reply.type === 'result') {
      calls.get(reply.id)(reply.value);
      calls.delete(reply.id);
    } else if (reply.type !== 'welcome') {
      throw new Error(JSON.stringify(reply));
    }
  });
  /** @type {(words: string[], decode: (value: any) => unknown) => Promise<any>} */
  const command = (words, decode) => new Promise((resolve) => {
    calls.set(++lastId, (/** @type {unknown} */ value) => resolve(decode(value)));
    send({ type: 'command', id: lastId, words });
  });
  /** @type {Kv} */
  const kv = {
    get: (key) => command(['GET', key], JSON.parse),
    set: (key, value, ttl) => command(['SET', key, JSON.stringify(value), ...(ttl ? ['PX', String(ttl)] : [])], Boolean),
  };
  return { kv, send };
}

/**
 * @param {Socket} socket
 * @returns {Promise<Kv>}
 */
async function connectProject(socket) {
  if (!settings.isMinimal) {
    return connectGuest(socket);
  }
  const { kv, send } = minimalGuest((receive) => overLines(socket, receive));
  send({ type: 'hello', version: 1 });
  return kv;
}

/**
 * @param {Kv[]} kvs
 * @param {number} number selects the project and the key
 * @param {boolean} isRead
 */
async function call(kvs, number, isRead) {
  const kv = kvs[number % kvs.length];
  const key = `key:${Math.floor(number / kvs.length)}`;
  const value = String(number).padEnd(298, 'x');
  if (!isRead) {
    await kv.set(key, value, TTL_MS);
  } else if (await kv.get(key) !== value) {
    throw new Error(`${key} of project ${number % kvs.length} has the wrong value`);
  }
}

/**
 * The counter of the specification.
 * @param {Kv} kv
 */
async function count(kv) {
  await kv.set('counter', (await kv.get('counter') || 0) + 1);
}

/**
 * Returns a function that ends the sandbox's previous invocation, and runs the next one.
 * @param {Sandbox} sandbox
 */
function invoker(sandbox) {
  const minimal = settings.isMinimal && minimalGuest((receive) => {
    sandbox.on('message', receive);
    return (message) => sandbox.postMessage(message);
  });
  return async () => {
    sandbox.post({ event: 'next', payload: below(settings.projects) });
    await once(sandbox, 'execute');
    if (minimal) {
      await count(minimal.kv);
    } else {
      const kv = await connectGuest(sandbox);
      await count(kv);
      await kv.drain();
    }
  };
}

/**
 * @param {number} ms
 * @param {(caller: number) => Promise<void>} run
 */
async function measure(ms, run) {
  /** @type {number[]} */
  const latencies = [];
  const started = performance.now();
  await times(settings.calls, async (caller) => {
    for (let began; (began = performance.now()) < started + ms;) {
      await run(caller);
      latencies.push(performance.now() - began);
    }
  });
  const { length } = latencies;
  const rate = length * 1000 / (performance.now() - started);
  const sorted = Float64Array.from(latencies).sort();
  return { count: length, rate, p50_ms: sorted[length >> 1], p99_ms: sorted[Math.floor(length * 0.99)] };
}

async function main() {
  const kvs = await times(settings.projects, (i) => connectProject(new Socket({ fd: 3 + i })));
  const invokers = await times(settings.calls, async (i) => invoker(new Sandbox(new Socket({ fd: 3 + settings.projects + i }))));
  let filled = 0;
  await times(settings.calls, async () => {
    while (filled < KEYS) {
      await call(kvs, filled++, false);
    }
  });
  console.log(process.pid);
  for await (const line of readline.createInterface(process.stdin)) {
    /** @type {{ ms: number, readShare: number | null }} without a share, the workload consists of invocations */
    const { ms, readShare } = JSON.parse(line);
    const result = await measure(ms, readShare === null ? (caller) => invokers[caller]() : () => call(kvs, below(KEYS), Math.random() < readShare));
    console.log(JSON.stringify(result));
  }
  process.exit();
}

void main();
