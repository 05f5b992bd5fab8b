// The rule of test/core/signatures.mjs for the stores, the Keyv adapter and the functions that the package exports.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { checkRefusals, OPTIONS } from './core/signatures.mjs';
import * as overFetch from './lib/over-fetch.mjs';
import { open, projectName, seeds } from './lib/store.mjs';

const require = createRequire(import.meta.url);
const { KeyvInvoke } = require('invoke-kv/keyv');
const stores = { addon: await open({ timeout: 60000 }), fetch: overFetch.open() };

for (const [transport, store] of Object.entries(stores)) {
  test(`no method of a store ignores an argument (${transport})`, async () => {
    const name = projectName();
    await store.projects.create(name);
    await checkRefusals(store, { command: [['PING'], OPTIONS], ping: [OPTIONS], project: [name, OPTIONS] }, ['command', 'project']);
    const ofName = ['addToken', 'create', 'dailyUsage', 'delete', 'limits', 'listTokens', 'usage'];
    await checkRefusals(store.projects, {
      ...Object.fromEntries(ofName.map((method) => [method, [name, OPTIONS]])),
      dueQueues: [OPTIONS],
      list: [OPTIONS],
      revokeToken: [name, '0123456789abcdef', OPTIONS],
      setLimits: [name, { state: 'suspended' }, OPTIONS],
      setQuota: [name, 1, OPTIONS],
    });
    assert.equal((await store.projects.limits(name)).state, 'active');
    assert.deepEqual([name].map(store.project, store).map((kv) => kv.name), [name]);
  });

  test(`no method of the Keyv adapter ignores an argument (${transport})`, async () => {
    const adapter = new KeyvInvoke({ store, project: projectName() });
    await adapter.set('a', '1');
    await checkRefusals(adapter, {
      clear: [], delete: ['a'], deleteMany: [['a']], get: ['a'], getMany: [['a']], has: ['a'], hasMany: [['a']], iterator: ['a'],
      set: ['a', '2', null], setMany: [[{ key: 'a', value: '2' }]],
    }, ['delete', 'deleteMany', 'get', 'getMany', 'has', 'hasMany']);
    assert.deepEqual(await Promise.all(['a'].map(adapter.get, adapter)), ['1']);
  });
}

/** @type {Record<string, (options: any, context: any) => any>} */
const handles = {
  addon: (options) => stores.addon.project(projectName(), options),
  fetch: (options) => stores.fetch.project(projectName(), options),
  memory: (options) => require('invoke-kv/memory').createMemoryKv(options),
  async guest(options, context) {
    const { port1, port2 } = new MessageChannel();
    context.after(() => port1.close());
    require('invoke-kv/host').serveKv(stores.addon.project(projectName()), port1);
    return require('invoke-kv/guest').connectGuest(port2, options);
  },
};

for (const [transport, handleWith] of Object.entries(handles)) {
  test(`ignoreExtraArguments keeps the callbacks of release 7a working (${transport})`, async (context) => {
    const kv = await handleWith({ ignoreExtraArguments: true }, context);
    await Promise.all(Array.from([{ a: 1 }, { b: 2 }, { c: 3 }], kv.setMany)); // like pMap(), it passes the index
    assert.deepEqual([await kv.getMany(['a', 'b', 'c']), await kv.ttl('c')], [[1, 2, 3], Infinity]);
    assert.deepEqual([await kv.get('a', 'text'), await kv.has('a', ['b'], 'surplus')], [1, true]);
    assert.deepEqual(await Promise.all(['a', 'b'].map(kv.incr)), [2, 3]);

    await kv.set('d', 4, 3600000, undefined, 'surplus');
    assert.ok(await kv.ttl('d') <= 3600000);
    assert.equal(await kv.set('d', 5, null, { ifMissing: true }, 'surplus'), false);
    await assert.rejects(kv.get('d', { noSuchOption: 1 }), TypeError);

    await kv.incr('a').then(kv.clear);
    assert.equal(await kv.count(), 0);
    await assert.rejects(async () => handleWith({ ignoreExtraArguments: 'yes' }, context), TypeError);
  });

  test(`ignoreExtraArguments gives incr the parameters of release 7a (${transport})`, async (context) => {
    const kv = await handleWith({ ignoreExtraArguments: true }, context);
    const extras = [undefined, null, false, true, 3600000, 3600000n, '3600000', -1, 'text', () => {}, { timeout: 60000 }, ['a']];
    for (const [i, third] of extras.entries()) {
      for (const [k, fourth] of extras.entries()) {
        const key = `n:${i}:${k}`;
        assert.deepEqual([key, await kv.incr(key, 5, third, fourth), await kv.ttl(key)], [key, Array.isArray(third) ? 1 : 5, Infinity]);
      }
    }
    await assert.rejects(kv.incr('aborted', 1, { signal: AbortSignal.abort() }));
    assert.equal(await kv.has('aborted'), false);
  });
}

test('ignoreExtraArguments keeps refusing wrong options of methods with a ttl or a wait', async () => {
  const kv = stores.addon.project(projectName(), { ignoreExtraArguments: true });
  await kv.set('a', 1);
  const version = (await kv.getVersioned('a'))?.version;
  assert.ok(version);
  const calls = {
    set: ['a', 2, null],
    setText: ['a', '2', null],
    setBytes: ['a', Buffer.from('2'), null],
    setStream: ['a', [Buffer.from('2')], null],
    update: ['a', () => 2, null],
    getOrSet: ['b', () => 2, null],
    cas: ['a', version, 2, null],
    expire: ['a', 60000],
    lock: ['lock'],
  };
  for (const [method, args] of Object.entries(calls)) {
    for (const options of ['NX', 60000, true, ['NX']]) {
      await assert.rejects(kv[method](...args, options), TypeError, `${method} with ${JSON.stringify(options)}`);
    }
  }
  assert.deepEqual([await kv.get('a'), await kv.ttl('a'), await kv.count()], [1, Infinity, 1]);
});

test('ignoreExtraArguments does not affect the other handles of a project', async () => {
  const name = projectName();
  const lenient = stores.addon.project(name, { ignoreExtraArguments: true });
  await lenient.set('a', 1);
  // @ts-expect-error clear() takes no prefix
  await assert.rejects(stores.addon.project(name).clear('cache:'), TypeError);
  assert.equal(await lenient.get('a'), 1);
});

test('no exported function ignores an argument', async (context) => {
  const { port1 } = new MessageChannel();
  context.after(() => port1.close());
  const store = stores.addon;
  const samples = {
    '.': { connect: [seeds()], createMemoryKv: [OPTIONS] },
    './fetch': { connect: [overFetch.urls()], createStore: [overFetch.urls()] },
    './guest': { connectGuest: [port1, OPTIONS] },
    './host': { serveKv: [store.project('a'), port1, OPTIONS] },
    './keyv': { createKeyv: [{ store, namespace: 'a' }] },
    './local': { startLocal: [OPTIONS] },
    './memory': { createMemoryKv: [OPTIONS] },
  };
  const { exports } = JSON.parse(fs.readFileSync(new URL('../package.json', import.meta.url), 'utf8'));
  for (const entry of Object.keys(exports).filter((name) => exports[name].require)) {
    const module = require(`invoke-kv${entry.slice(1)}`);
    const names = Object.keys(module).filter((name) => typeof module[name] === 'function' && !String(module[name]).startsWith('class'));
    await checkRefusals(module, samples[entry], ['connect', 'connectGuest', 'createKeyv', 'createMemoryKv', 'createStore', 'startLocal'], names.sort());
  }
  assert.throws(() => Reflect.construct(KeyvInvoke, [{ store }, { project: 'a' }]), TypeError);
  assert.throws(() => require('invoke-kv/keyv').createKeyv({ store, namespace: 'a', project: 'b' }), TypeError);
});
