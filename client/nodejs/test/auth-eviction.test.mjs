// A project whose database 0 is a cache, through every transport.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from 'invoke-kv/guest';
import { serveKv } from 'invoke-kv/host';
import { open as openFetch } from './lib/over-fetch.mjs';
import { open, projectName } from './lib/store.mjs';

const PLATFORM = { user: 'invoke', secret: process.env.IKV_PLATFORM, timeout: 60000 };
const native = await open(PLATFORM);
const overFetch = openFetch(PLATFORM);
const { projects } = native;

const TRANSPORTS = {
  native: (t, name, options) => native.project(name, options),
  fetch: (t, name, options) => overFetch.project(name, options),
  guest: (t, name, options) => {
    const { port1, port2 } = new MessageChannel();
    t.after(() => port1.close());
    serveKv(native.project(name, options), port1);
    return connectGuest(port2);
  },
};

async function createCache() {
  const name = projectName();
  await projects.create(name, { quotaBytes: 50000 });
  await projects.setLimits(name, { maxmemoryPolicy: { 0: 'allkeys-lru' } });
  return name;
}

test('policies are set by database, but not by a guest', async (t) => {
  const name = await createCache();
  const setPolicy = (maxmemoryPolicy) => projects.setLimits(name, { maxmemoryPolicy });
  for (const maxmemoryPolicy of [null, { 1: 'volatile-ttl', 15: 'allkeys-lfu' }, {}]) {
    await setPolicy(maxmemoryPolicy);
    await projects.setLimits(name, { redeliver: true });
    assert.deepEqual((await projects.limits(name)).maxmemoryPolicy, maxmemoryPolicy ?? {});
  }
  for (const maxmemoryPolicy of ['allkeys-lru', ['allkeys-lru'], new Map(), { 1: 'noeviction,0=allkeys-lru' }]) {
    await assert.rejects(setPolicy(maxmemoryPolicy), TypeError);
  }
  await assert.rejects(setPolicy({ 1: 'lru' }), /must be one of/);
  const guest = await TRANSPORTS.guest(t, name);
  for (const words of [['CONFIG', 'SET'], ['PROJECT', 'SET-LIMITS', name]]) {
    await assert.rejects(guest.command([...words, 'maxmemory-policy', 'allkeys-lru']), { code: 'PERMISSION' });
  }
  await assert.rejects(guest.command(['EVAL', "return redis.call('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')", '0']));
  assert.deepEqual((await projects.limits(name)).maxmemoryPolicy, {});
});

for (const [transport, connect] of Object.entries(TRANSPORTS)) {
  for (const values of ['json', 'rich']) {
    test(`a flood evicts keys but no lock or job (${transport}, ${values})`, async (t) => {
      const name = await createCache();
      const kv = await connect(t, name, { values });
      const lock = await kv.lock('lock', { ttl: 3600000 });
      await kv.queue('mail').add({ to: 'ann' });
      await kv.set('victim', 'like a lock', 3600000);
      const watch = kv.watch('victim', { values: true });
      for (let round = 0; round < 30; round++) {
        await Promise.all(Array.from({ length: 20 }, (_, i) => kv.set(`${round}:${i}`, 'v'.repeat(1000))));
      }
      assert.equal(await kv.has('victim'), false);
      for await (const { type, kind, key, value } of watch) {
        if (type === 'change' && kind !== 'set') {
          assert.deepEqual([kind, key, value], ['evicted', 'victim', null]);
          break;
        }
      }
      assert.match(await kv.getText('lock'), /^"kv\.lock:.{1,118}"$/);
      await assert.rejects(kv.lock('lock', { wait: 0 }), { code: 'LOCKED' });
      assert.equal(await lock.unlock(), true);
      assert.deepEqual((await kv.queue('mail').take())[0].data, { to: 'ann' });
      assert.ok((await projects.dailyUsage(name)).some((day) => day.evictedKeys > 0));
    });
  }
}
