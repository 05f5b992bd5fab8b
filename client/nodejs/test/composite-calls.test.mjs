// The calls that the package builds from several commands, with many hosts and with failures.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from 'invoke-kv/guest';
import { serveKv } from 'invoke-kv/host';
import { eventually } from './core/eventually.mjs';
import { slowLoader } from './core/get-or-set.mjs';
import * as overFetch from './lib/over-fetch.mjs';
import { kill, leader, open, projectName, seeds } from './lib/store.mjs';

const hosts = await Promise.all([1, 2, 3].map(() => open({ timeout: 60000 })));
hosts.push(overFetch.open());
const [store] = hosts;

// A new cluster enables streams a few seconds after its start.
await eventually(() => store.project(projectName()).command(['XADD', 's', '*', 'f', 'v']).catch(() => false));

async function invoke(kv, run) {
  const { port1, port2 } = new MessageChannel();
  const session = serveKv(kv, port1);
  try {
    return await run(await connectGuest(port2));
  } finally {
    await session.close();
    port1.close();
  }
}

test('200 cold invocations on four hosts load once', async (context) => {
  const name = projectName();
  let [started, loads, loadedAt] = [0, 0, 0];
  const endedAt = [];
  const load = async () => {
    loads++;
    await eventually(() => started === 200);
    await Promise.all(hosts.map((host) => host.project(name).incr('round trip')));
    loadedAt = performance.now();
    return { loads };
  };
  const values = await Promise.all(Array.from({ length: 200 }, (_, i) => invoke(hosts[i % 4].project(name), (kv) => {
    started++;
    return kv.getOrSet('key', load, 600000).finally(() => endedAt.push(performance.now()));
  })));
  context.diagnostic(`said: the first, the median and the last ended ${[0, 100, 199].map((i) => Math.round(endedAt[i] - loadedAt)).join(', ')} ms after the load`);
  assert.deepEqual([loads, values], [1, Array(200).fill({ loads: 1 })]);
  assert.equal((await store.project(name).usage()).keys, 2);
});

test('another host takes over from a process that is killed while it loads', async (context) => {
  const name = projectName();
  const program = `require('invoke-kv').connect({ nodes: '${seeds()}', timeout: 60000 }).then((store) =>
    store.project('${name}').getOrSet('key', () => new Promise(() => console.log(process.stdin.resume().fd))))`;
  const child = spawn(process.execPath, ['-e', program], { stdio: ['pipe', 'pipe', 'inherit'] });
  context.after(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  let loads = 0;
  const calls = hosts.map((host) => host.project(name).getOrSet('key', () => ++loads));
  child.kill('SIGKILL');
  assert.deepEqual(await Promise.all(calls), [1, 1, 1, 1]);
});

test('a guest can use consumer groups', () => invoke(store.project(projectName()), async (kv) => {
  await kv.command(['XGROUP', 'CREATE', 'log', 'readers', '0', 'MKSTREAM']);
  assert.equal(await kv.command(['xgroup', 'createconsumer', 'log', 'readers', 'ada']), 1);
  assert.deepEqual((await kv.command(['XINFO', 'GROUPS', 'log']))[0].slice(0, 4), ['name', 'readers', 'consumers', 1]);
}));

test('a handle that reads from replicas deletes and loads by the state of the leader', async () => {
  for (const host of [store, hosts[3]]) {
    const kv = host.project(projectName(), { consistency: 'eventual' });
    for (let i = 0; i < 10; i++) {
      await kv.set('a1', i);
      assert.equal(await kv.deletePrefix('a'), 1);
      await kv.set(`b${i}`, i);
      assert.equal(await kv.getOrSet(`b${i}`, () => assert.fail('the value was loaded')), i);
    }
  }
});

test('the calls stay exact while the leader is killed', async () => {
  const name = projectName();
  const [kv, remote] = [store.project(name), hosts[3].project(name)];
  await kv.setMany(Object.fromEntries(Array.from({ length: 8000 }, (_, i) => [`${'ab'[i % 2]}:${i}`, i])));
  const victim = await leader();
  const loader = slowLoader();
  const loading = kv.getOrSet('cached', loader.load);
  await loader.started;
  const calls = [kv.deletePrefix('a:'), remote.count('b:'), loading];
  const sums = Array.from({ length: 40 }, (_, i) => [kv, remote][i % 2].incr('n', 1, 3600000));
  await Promise.race(sums);
  kill(victim);
  loader.finish('value');
  assert.deepEqual(await Promise.all(calls), [4000, 4000, 'value']);
  assert.equal(new Set(await Promise.all(sums)).size, 40);
  assert.deepEqual([await kv.get('n'), Number.isFinite(await kv.ttl('n')), await kv.count()], [40, true, 4002]);
});
