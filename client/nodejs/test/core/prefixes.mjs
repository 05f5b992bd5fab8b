// count() and deletePrefix().
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { collect } from './eventually.mjs';

const numbered = (prefix, n) => Array.from({ length: n }, (_, i) => [`${prefix}${i}`, i]);

export function prefixes({ fresh, later }) {
  test('count and deletePrefix cover exactly the keys with the prefix', async () => {
    const kv = await fresh();
    assert.deepEqual([await kv.count(), await kv.deletePrefix('a')], [0, 0]);
    const others = ['a', 'a9', 'a;', 'ab', 'b:1'];
    const long = 'é'.repeat(2000);
    await kv.setMany([...numbered('a:', 2100), ...[...others, 'a:', 'a*', 'a*[?\\', long, `${long}x`].map((key) => [key, 1])]);
    await kv.queue('jobs').add(1);
    assert.deepEqual([await kv.count('a:'), await kv.count(), await kv.count('')], [2101, 2111, 2111]);
    for (const [prefix, n] of [['a:', 2101], ['a:', 0], ['a*', 2], [long, 2], ['kv:queue:', 1]]) {
      assert.deepEqual([await kv.count(prefix), await kv.deletePrefix(prefix)], [n, n]);
    }
    assert.deepEqual((await collect(kv.list())).sort(), others);
  });

  test('expired and internal keys do not count', async () => {
    const kv = await fresh();
    await kv.setMany([['a1', 1, 1], ['a2', 2], ['\0stream:x', 3]]);
    await later(kv, 1);
    assert.deepEqual([await kv.count(), await kv.count('a'), await kv.deletePrefix('a')], [1, 1, 1]);
  });

  test('deletePrefix refuses to delete everything, and clear refuses a prefix', async () => {
    const kv = await fresh();
    await kv.set('a', 1);
    for (const args of [[], [''], [null], [undefined], [5], [['a']], [{ prefix: 'a' }], ['\ud800']]) {
      await assert.rejects(kv.deletePrefix(...args), TypeError);
    }
    for (const prefix of ['a', { prefix: 'a' }]) {
      await assert.rejects(kv.clear(prefix), { name: 'TypeError', message: /use deletePrefix\(prefix\)/ });
    }
    await assert.rejects(kv.count(5), TypeError);
    await assert.rejects(kv.deletePrefix('a', { signal: AbortSignal.abort() }), { name: 'AbortError' });
    assert.equal(await kv.count(), 1);
  });
}

// This needs feature level 8, and in a guest also a host that orders calls.
export function prefixOrder({ fresh }) {
  test('calls that follow an unawaited deletePrefix take effect after it', async () => {
    const kv = await fresh();
    await kv.setMany(numbered('a', 1100));
    const deleted = kv.deletePrefix('a');
    const later = await Promise.all([kv.set('a999', 'new'), kv.get('a998'), kv.incr('a997'), kv.set('a-', 1)]);
    assert.deepEqual([await deleted, later], [1100, [undefined, null, 1, undefined]]);
    assert.deepEqual(await collect(kv.list('', { start: '', values: true })), [['a-', 1], ['a997', 1], ['a999', 'new']]);
  });
}
