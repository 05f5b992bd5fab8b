// getOrSet() within one kv. test/get-or-set.test.mjs has callers on several hosts.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const HOUR = 3600000;
const never = () => assert.fail('the value was loaded');

// A loader that the test finishes.
export function slowLoader() {
  /** @type {any} */
  const loader = {};
  const result = new Promise((finish, fail) => Object.assign(loader, { finish, fail }));
  loader.started = new Promise((resolve) => {
    loader.load = () => {
      resolve(undefined);
      return result;
    };
  });
  return loader;
}

export function getOrSet({ fresh }) {
  test('getOrSet loads a missing key once, and stores it with the ttl', async () => {
    const kv = await fresh();
    let loads = 0;
    const load = async () => ({ at: new Date(0), loads: ++loads });
    for (const key of ['key', 'k'.repeat(65536)]) {
      loads = 0;
      const values = await Promise.all(Array.from({ length: 5 }, () => kv.getOrSet(key, load, HOUR)));
      assert.deepEqual(values, Array(5).fill({ at: '1970-01-01T00:00:00.000Z', loads: 1 }));
      assert.equal(new Set(values).size, 5, 'each caller has its own copy');
      assert.ok((await kv.ttl(key)) <= HOUR);
    }
    assert.equal((await kv.usage()).keys, 2, 'no lease is left');
    const rich = await fresh({ values: 'rich' });
    assert.deepEqual([await rich.getOrSet('key', () => new Set([1n])), await rich.ttl('key')], [new Set([1n]), Infinity]);
  });

  test('every stored value is a hit', async () => {
    const kv = await fresh();
    for (const value of [null, false, 0, '']) {
      assert.deepEqual([await kv.getOrSet(`is ${value}`, () => value), await kv.getOrSet(`is ${value}`, never, HOUR)], [value, value]);
      assert.equal(await kv.ttl(`is ${value}`), Infinity);
    }
    await kv.setText('text', 'no JSON');
    await kv.queue('q').add(1);
    await assert.rejects(kv.getOrSet('text', never), { code: 'NOT_JSON' });
    await assert.rejects(kv.getOrSet('kv:queue:q', never), { code: 'WRONG_TYPE' });
  });

  test('only the caller whose loader fails gets its error', async () => {
    const kv = await fresh();
    const failure = new Error('the origin is down');
    const loaders = [() => Promise.reject(failure), () => undefined, () => 3, never];
    const results = await Promise.allSettled([1, 2, 3, 4].map(() => kv.getOrSet('key', () => loaders.shift()?.())));
    const outcomes = results.map((result) => (result.status === 'fulfilled' ? result.value : result.reason === failure || result.reason.name));
    assert.deepEqual(outcomes.sort(), [3, 3, 'TypeError', true]);
  });

  test('a loader does not overwrite a value that was stored meanwhile', async () => {
    const kv = await fresh();
    const load = async () => {
      assert.equal(await kv.count(), 0, 'the lease is hidden');
      await kv.set('key', 'newer');
      return 'older';
    };
    assert.deepEqual([await kv.getOrSet('key', load, HOUR), await kv.get('key'), await kv.ttl('key')], ['newer', 'newer', Infinity]);
    assert.equal((await kv.usage()).keys, 1);
  });

  test('a write or a deletion by the same kv keeps a running load from being stored or shared', async () => {
    const kv = await fresh();
    const removals = [
      () => kv.delete('key'), () => kv.deleteMany(['a', 'key']), () => kv.clear(), () => kv.deletePrefix('k'),
      () => kv.command(['UNLINK', 'key']), () => kv.atomic().delete('key').commit(), () => kv.set('key', 1, null, { expiresAt: 1 }),
    ];
    for (const remove of removals) {
      const loader = slowLoader();
      const old = kv.getOrSet('key', loader.load);
      await loader.started;
      await remove();
      assert.equal(await kv.getOrSet('key', () => 'new', null, { timeout: 2000 }), 'new', `${remove}`);
      await kv.delete('key');
      loader.finish('old');
      assert.deepEqual([await old, await kv.has('key')], ['old', false], `${remove}`);
    }
  });

  test('the calls before an unawaited delete share one load and store nothing', async () => {
    const kv = await fresh();
    const loader = slowLoader();
    let loads = 0;
    const calls = [1, 2, 3].map(() => kv.getOrSet('key', () => ++loads && loader.load()));
    await Promise.all([kv.delete('key'), loader.started]);
    await kv.set('other', 1);
    loader.finish('old');
    assert.deepEqual([await Promise.all(calls), loads, (await kv.usage()).keys], [['old', 'old', 'old'], 1, 1]);
  });

  test('reads, other keys and earlier deletions do not keep a value from being stored', async () => {
    const kv = await fresh();
    const load = () => Promise.all([kv.get('key'), kv.delete('key2'), kv.deletePrefix('other')]).then(() => 1);
    await Promise.all([kv.delete('key'), kv.deletePrefix('k'), kv.getOrSet('key', load)]);
    assert.equal(await kv.get('key'), 1);
  });

  test('a timeout or a signal ends the wait and the load', async () => {
    const kv = await fresh();
    const [loader, controller] = [slowLoader(), new AbortController()];
    const loading = kv.getOrSet('key', loader.load, null, { signal: controller.signal });
    await loader.started;
    await assert.rejects(kv.getOrSet('key', never, null, { timeout: 50 }), { code: 'TIMEOUT', outcome: 'not-done' });
    controller.abort();
    await assert.rejects(loading, { name: 'AbortError' });
    loader.finish('too late');
    assert.equal(await kv.getOrSet('key', () => 'second'), 'second');
  });

  test('getOrSet checks its arguments even on a hit, and reports a value that cannot be stored', async () => {
    const kv = await fresh({ quota: 200 });
    await kv.set('key', 1);
    for (const args of [['key'], ['key', 'default'], ['key', Promise.resolve(1)], ['key', never, { ttl: 5 }], ['', never]]) {
      await assert.rejects(kv.getOrSet(...args), TypeError);
    }
    await assert.rejects(kv.getOrSet('key', never, -1), RangeError);
    await assert.rejects(kv.getOrSet('large', () => 'x'.repeat(200)), { code: 'QUOTA' });
    assert.equal((await kv.usage()).keys, 1);
  });
}
