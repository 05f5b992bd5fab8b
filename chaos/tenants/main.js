// The chaos workload "tenants": thousands of projects share the stores of four hosts. See docs/testing.md.
//
//   node main.js SETTINGS.json
//
// It prints "ready" when faults may begin. After SIGTERM, it audits every project on the healed cluster. The exit status
// is 1 if it has printed a violation.
'use strict';

const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { connect } = require('../../client/nodejs/lib/index.js');
const { Checker } = require('./checker.js');
const { HostProcess } = require('./host-process.js');
const { Platform } = require('./platform.js');
const { Tenant } = require('./tenant.js');

const HOSTS = 4;
const RUNNING_MAX = 150; // invocations in one host
const CALLS_PER_INVOCATION = 5; // on average, for pacing
const BUSY_TENANTS = 32; // These get a third of the invocations, so that hosts compete for their counters.
const HANDOVER_TENANTS = 4; // of the busy ones
const END_MS = 170000;
const FUNCTIONS = ['read', 'read', 'write', 'count', 'pay', 'order', 'order', 'raise', 'watch', 'limit', 'cache', 'prefix', 'lock'];
const STAMPEDES = ['count', 'cache', 'lock'];
const CHANGES = /** @type {const} */ (['revoke', 'suspend', 'reuse']);
/** @type {import('./tenant.js').Kind[]} */
const KINDS = ['costly', 'costly', 'quota', 'rate', 'connections', 'connections']; // of the first tenants
/** @type {[tenant: number, name: string, expected: string][]} */
const EXCESSES = [[0, 'union', 'union'], [1, 'download', 'get'], [1, 'spin', 'cost error'], [2, 'fill', 'quota error'], [3, 'burst', 'rate error']];

/** @type {{ nodes: string[], ca: string, secret: string, projects: number, seed: number, rate: number, history: string }} */
const settings = JSON.parse(fs.readFileSync(process.argv[2], 'utf8'));
const history = fs.openSync(settings.history, 'w');
const checker = new Checker();
let randomState = (settings.seed % 2147483646) + 1;
let recorded = 0;
let isStopping = false;

/** @type {<Item>(items: Item[]) => Item} */
function pick(items) {
  randomState = (randomState * 48271) % 2147483647;
  return items[randomState % items.length];
}

/** @type {import('./platform.js').Parts['record']} */
function record({ id, owner }, calls) {
  const lines = calls.flatMap(({ op, beganNs, endedNs, value, error }) => {
    const call = { w: 'tenants', n: ++recorded };
    const failure = error?.outcome === 'unknown' ? 'unknown' : 'fail';
    return [{ t: beganNs, ...call, e: 'invoke' }, { t: endedNs, ...call, e: error ? failure : 'ok', id, owner, op, value, error }];
  });
  fs.writeSync(history, lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
}

/** @type {(tenants: Tenant[], visit: (tenant: Tenant) => Promise<unknown>) => Promise<unknown>} */
function visitAll(tenants, visit) {
  const queue = tenants.values();
  return Promise.all(Array.from({ length: 256 }, async () => {
    for (const tenant of queue) {
      await visit(tenant);
    }
  }));
}

/** @type {(pauseMs: number, step: () => unknown) => Promise<void>} */
async function repeat(pauseMs, step) {
  while (!isStopping) {
    await step();
    await sleep(pauseMs);
  }
}

/**
 * Reaches every limit and makes every change once, so that even a short run on a slow machine covers them.
 * @param {Platform} platform
 */
function rehearse(platform) {
  const ordinary = platform.tenants.filter(({ kind, usesCredential }) => kind === 'ordinary' && !usesCredential);
  return Promise.all([
    ...CHANGES.map((change, i) => platform.change(ordinary[i], change)),
    ...FUNCTIONS.map((name) => platform.invoke(ordinary[CHANGES.length], name)),
    ...STAMPEDES.map((name) => platform.stampede(ordinary[CHANGES.length], name)),
    ...EXCESSES.map(async ([index, name, expected]) => {
      do {
        await platform.invoke(platform.tenants[index], name);
      } while (!checker.seen[expected]);
    }),
  ]);
}

/** @type {(platform: Platform, hosts: HostProcess[]) => Promise<void>} */
async function load(platform, hosts) {
  const { tenants } = platform;
  const running = new Set();
  /** @type {Tenant[]} */
  const changed = []; // Their old tokens stay in use, even after the name has a new owner.
  const invoke = () => {
    const host = pick(hosts);
    if (host.running.size < RUNNING_MAX) {
      const busy = tenants.slice(0, BUSY_TENANTS);
      const tenant = pick(pick([busy, busy, tenants, tenants, tenants, changed.slice(-BUSY_TENANTS)])) ?? pick(busy);
      const done = platform.invoke(tenant, pick(FUNCTIONS), pick(tenant.tokens), host);
      running.add(done);
      void done.then(() => running.delete(done));
    }
  };
  await Promise.all([
    repeat(settings.rate && (1000 * CALLS_PER_INVOCATION) / settings.rate, invoke),
    ...EXCESSES.map(([index, name]) => repeat(3000, () => platform.invoke(tenants[index], name))),
    ...STAMPEDES.map((name) => repeat(2000, () => platform.stampede(pick(tenants.slice(KINDS.length, BUSY_TENANTS)), name))),
    repeat(500, () => platform.create(new Tenant(tenants.length, 'ordinary'))),
    ...CHANGES.map((change) => repeat(300, async () => {
      const tenant = pick(tenants.slice(BUSY_TENANTS).filter(({ usesCredential, isChanging }) => !usesCredential && !isChanging));
      if (tenant !== undefined) {
        changed.push(tenant);
        await platform.change(tenant, change);
      }
    })),
    repeat(5000, () => pick(hosts).freeze(pick([300, 1000, 3000, 8000])).then(() => checker.count('freeze'))),
  ]);
  await Promise.all(running);
}

function finish() {
  console.log(`tenants: ${Object.entries(checker.seen).sort().map(([what, count]) => `${what} ${count}`).join(', ')}`);
  console.log(`tenants: ${settings.projects} projects, ${recorded} calls, ${checker.violations} violations`);
  process.exit(checker.violations > 0 ? 1 : 0);
}

async function main() {
  const options = { nodes: settings.nodes, tls: { ca: settings.ca }, user: 'platform', secret: settings.secret, timeout: 60000 };
  const store = await connect(options);
  const hosts = await Promise.all(Array.from({ length: HOSTS }, () => new HostProcess().start(options)));
  const platform = new Platform({ projects: store.projects, hosts, checker, pick, record });
  await visitAll(Array.from({ length: settings.projects }, (_, i) => new Tenant(i, KINDS[i] ?? 'ordinary')), (tenant) => platform.create(tenant));
  await rehearse(platform);
  process.once('SIGTERM', async () => {
    isStopping = true;
    await sleep(END_MS);
    const stuck = hosts.flatMap(({ running }) => [...running.values()]).map(({ request }) => `${request.name} ${request.id} of ${request.owner}`);
    checker.violate('unfinished work on the healed cluster', stuck.join(', '));
    finish();
  });
  console.log('ready');
  await load(platform, hosts);
  const contended = platform.tenants.slice(KINDS.length, BUSY_TENANTS).filter(({ isChanging }) => !isChanging);
  await visitAll(contended.slice(-HANDOVER_TENANTS), (tenant) => platform.auditLock(tenant));
  // After an uncertain change, a project may be suspended or deleted.
  await visitAll(platform.tenants, (tenant) => (tenant.isChanging ? platform.invoke(tenant, 'audit') : platform.invokeUntilDone(tenant, 'audit')));
  await Promise.all([store.close(), ...hosts.map((host) => host.stop())]);
  finish();
}

void main();
