// The client of `bench/run workers`. It runs one measurement, and prints the result as JSON.
//
//   node workers.cjs MEASUREMENT < SETTINGS
'use strict';

const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { MessageChannel } = require('node:worker_threads');

/** @typedef {import('../../client/nodejs/lib/index.js').Kv} Kv */
/** @typedef {import('../../client/nodejs/lib/index.js').Store} Store */

/** @type {{ lib: string, nodes: string[], ca: string, pids: number[], projects: { name: string, token: string }[], load: string }} */
const settings = JSON.parse(fs.readFileSync(0, 'utf8'));
const { connect } = require(`${settings.lib}/index.js`);

const VALUE = 'x'.repeat(298);
const NEIGHBOR_MS = 8000;

/** @type {Record<string, [inFlight: number, call: (kv: Kv) => Promise<unknown>]>} */
const LOADS = {
  unions: [32, (kv) => kv.command(['ZUNIONSTORE', 'copy', 1, 'scores'])],
  script: [1, (kv) => kv.command(['EVAL', 'for i = 1, 1e8 do end', 0])],
  'large reads': [32, (kv) => kv.getBytes('large')],
};

/** @type {() => Promise<Store>} */
const open = () => connect({ nodes: settings.nodes, tls: { ca: settings.ca } });
/** @param {Store} store */
const projectsOf = (store) => settings.projects.map(({ name, token }) => store.project(name, { token }));
/** @type {<Result>(count: number, run: (i: number) => Promise<Result>) => Promise<Result[]>} */
const times = (count, run) => Promise.all(Array.from({ length: count }, (_, i) => run(i)));
/** @param {Kv[]} kvs */
const warm = (kvs) => Promise.all(kvs.map((kv) => kv.set('key', VALUE).then(() => kv.get('key'))));

const countSockets = () => fs.readdirSync('/proc/self/fd')
  .filter((fd) => fs.statSync(`/proc/self/fd/${fd}`, { throwIfNoEntry: false })?.isSocket()).length;

const serverCpuNs = () => settings.pids
  .flatMap((pid) => fs.readdirSync(`/proc/${pid}/task`).map((task) => `/proc/${pid}/task/${task}/schedstat`))
  .reduce((sum, path) => sum + parseInt(fs.readFileSync(path, 'ascii'), 10), 0);

// Counts the TCP data segments of the whole network namespace.
function countSegments() {
  const [names, values] = fs.readFileSync('/proc/net/netstat', 'ascii').split('\n').map((line) => line.split(' '));
  return Number(values[names.indexOf('TCPOrigDataSent')]);
}

/** @type {Record<string, () => Promise<object>>} */
const MEASUREMENTS = {
  // The first project is busy. The others are quiet, and each runs one kind of call through one store.
  async neighbor() {
    const [busy, ...shared] = projectsOf(await open());
    const quiet = [...shared.slice(0, 2), ...projectsOf(await open()).slice(3)];
    await warm(quiet);
    const until = performance.now() + NEIGHBOR_MS;
    const [inFlight, call] = LOADS[settings.load];
    const counts = { errors: 0, busyCalls: 0 };
    const flood = times(inFlight, async () => {
      while (performance.now() < until) {
        await call(busy).then(() => counts.busyCalls++, () => {});
      }
    });
    const [sharedGet, sharedSet, separateGet, separateSet] = await Promise.all(quiet.map(async (kv, i) => {
      const latencies = [];
      for (let began; (began = performance.now()) < until; await sleep(Math.random() * 40)) {
        await (i % 2 ? kv.set('key', VALUE) : kv.get('key')).catch(() => counts.errors++);
        latencies.push(performance.now() - began);
      }
      return latencies.sort((a, b) => a - b)[latencies.length >> 1];
    }));
    await flood;
    return { get: [sharedGet, separateGet], set: [sharedSet, separateSet], ...counts };
  },

  async cold() {
    const began = performance.now();
    const before = process.cpuUsage();
    await projectsOf(await open())[0].get('key');
    const ms = performance.now() - began;
    const { user, system } = process.cpuUsage(before);
    return { idleMs: ms - (user + system) / 1000 };
  },

  async records() {
    const [kv] = projectsOf(await open());
    await warm([kv]);
    const counts = [];
    for (let i = 0; i < 41; i++) {
      const before = countSegments();
      await (settings.load === 'set' ? kv.set('key', VALUE) : kv.get('key'));
      await sleep(30); // includes the commit notices
      counts.push(countSegments() - before);
    }
    return counts;
  },

  async watches() {
    const kvs = projectsOf(await open());
    await warm(kvs);
    const before = countSockets();
    const watches = Array.from({ length: 1000 }, (_, i) => kvs[i % kvs.length].watch());
    await Promise.all(watches.map((watch) => watch.next()));
    await warm(kvs);
    await Promise.all(watches.map(async (watch) => {
      while ((await watch.next()).value.type !== 'change');
    }));
    return { before, after: countSockets() };
  },

  async guests() {
    const guests = await Promise.all(projectsOf(await open()).map((kv) => {
      const { port1, port2 } = new MessageChannel();
      require(`${settings.lib}/host.js`).serveKv(kv, port1);
      return require(`${settings.lib}/guest.js`).connectGuest(port2);
    }));
    /** @param {number} left */
    const read = (left) => times(64, async () => {
      while (left-- > 0) {
        await guests[Math.floor(Math.random() * guests.length)].get('key');
      }
    });
    await warm(guests);
    await read(5000);
    const [before, count] = [serverCpuNs(), 20000];
    await read(count);
    return { us: (serverCpuNs() - before) / 1000 / count };
  },

  async updates() {
    const [kv] = projectsOf(await open());
    let attempts = 0;
    await kv.set('count', 0);
    const began = performance.now();
    await times(200, () => kv.update('count', (n) => {
      attempts++;
      return n + 1;
    }, null, { timeout: 60000 }));
    return { attempts, ms: performance.now() - began, count: await kv.get('count') };
  },
};

void MEASUREMENTS[process.argv[2]]().then((result) => {
  fs.writeSync(1, JSON.stringify(result));
  process.exit();
});
