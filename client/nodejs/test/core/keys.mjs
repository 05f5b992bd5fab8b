// Keys, many at a time, and their lists.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const HALF = 'a key must be well-formed text: it contains an unpaired surrogate';

const BAD_KEYS = [
  ['', 'a key must not be empty'],
  [undefined, 'a key must be a string, not undefined'],
  [null, 'a key must be a string, not null'],
  [1, 'a key must be a string, not 1'],
  [{}, 'a key must be a string, not a value of type object'],
  [['k'], 'a key must be a string, not an array'],
  [Symbol('k'), 'a key must be a string, not a value of type symbol'],
  ['\ud800', HALF],
  ['x\udc00y', HALF],
];

const GOOD_KEYS = [
  'ü', '\0', ' ', 'a b', '\u{1f600}', '*', 'a?[b]\\', '__proto__', 'constructor', 'k'.repeat(65536), 'é'.repeat(32768),
];

// Every method that takes a key first.
const calls = (kv, key) => [
  () => kv.get(key), () => kv.set(key, 1), () => kv.has(key), () => kv.delete(key), () => kv.getMany([key]),
  () => kv.setMany([[key, 1]]), () => kv.deleteMany([key]), () => kv.getText(key), () => kv.setText(key, 'x'),
  () => kv.getBytes(key), () => kv.setBytes(key, new Uint8Array(1)), () => kv.incr(key), () => kv.getVersioned(key),
  () => kv.cas(key, 0, 1), () => kv.casDelete(key, 1), () => kv.update(key, () => 1), () => kv.ttl(key),
  () => kv.expire(key, 1000), () => kv.persist(key),
];

async function collect(list) {
  const found = [];
  for await (const item of list) {
    found.push(item);
  }
  return found;
}

export function keys({ fresh }) {
  test('the contract: get, set, has, delete, clear', async () => {
    const kv = await fresh();
    assert.equal(await kv.get('user:name'), null);
    assert.equal(await kv.set('user:name', 'Alice'), undefined);
    assert.equal(await kv.get('user:name'), 'Alice');
    assert.deepEqual([await kv.has('user:name'), await kv.has('nobody')], [true, false]);
    assert.deepEqual([await kv.delete('user:name'), await kv.delete('user:name')], [true, false]);
    await kv.setMany({ a: 1, b: 2 });
    assert.equal(await kv.clear(), undefined);
    assert.deepEqual(await kv.getMany(['a', 'b']), [null, null]);
  });

  test('keys that are none, in every method', async () => {
    const kv = await fresh();
    for (const [key, message] of BAD_KEYS) {
      for (const call of calls(kv, key)) {
        await assert.rejects(call, { name: 'TypeError', message }, `${call}`);
      }
    }
    const long = 'k'.repeat(65537);
    const tooBig = { name: 'KvError', code: 'TOO_BIG', retryable: false, message: /^size limit exceeded$|^TOOBIG key of 65537 bytes / };
    for (const call of calls(kv, long)) {
      await assert.rejects(call, tooBig, `${call}`);
    }
    const text = 'TOOBIG key of 65537 bytes is outside the limits of 1 to 65536 bytes';
    await assert.rejects(kv.set(long, 1, null, { expiresAt: Date.now() + 1e6 }), { code: 'TOO_BIG', message: text });
    const message = `NOPROJECT there is no project '${kv.name}'`; // it begins with its first key
    await assert.rejects(kv.usage(), { name: 'KvError', code: 'AUTH', message });
  });

  test('keys of every kind', async () => {
    const kv = await fresh();
    for (const key of GOOD_KEYS) {
      await kv.set(key, key.length);
      assert.equal(await kv.get(key), key.length);
    }
    assert.deepEqual((await collect(kv.list())).sort(), [...GOOD_KEYS].sort());
    assert.equal(await kv.deleteMany(GOOD_KEYS), GOOD_KEYS.length);
  });

  test('methods may be passed on', async () => {
    const kv = await fresh();
    const names = ['a', 'b', 'c'];
    const { set, get } = kv;
    await set('a', 1);
    await set('b', 2);
    assert.equal(await get('a'), 1);
    assert.deepEqual(await Promise.all(names.map(kv.get)), [1, 2, null]);
    assert.deepEqual(await Promise.all(names.map(kv.has)), [true, true, false]);
    assert.deepEqual(await Promise.all(names.map(kv.getBytes)), [Buffer.from('1'), Buffer.from('2'), null]);
    assert.deepEqual(await Promise.all(names.map(kv.ttl)), [Infinity, Infinity, null]);
    assert.deepEqual(await Promise.all(names.map(kv.incr)), [2, 3, 1]);
    assert.deepEqual(await Promise.all(names.map(kv.delete)), [true, true, true]);
  });

  test('several keys in one step', async () => {
    const kv = await fresh();
    await kv.setMany({ a: 1, b: 'two' });
    await kv.setMany(new Map([['c', [3]]]));
    await kv.setMany([['d', null], ['e', 5, 100000], ['f', 6, Infinity], ['a', 0], ['a', 9]]);
    assert.deepEqual(await kv.getMany(['a', 'b', 'c', 'd', 'e', 'f', 'g', 'a']), [9, 'two', [3], null, 5, 6, null, 9]);
    assert.equal(await kv.ttl('f'), Infinity);
    assert.ok((await kv.ttl('e')) <= 100000);
    assert.equal(await kv.deleteMany(['a', 'b', 'x', 'a']), 2);
    assert.deepEqual([await kv.getMany([]), await kv.setMany({}), await kv.deleteMany([])], [[], undefined, 0]);
    const refusals = [
      [kv.setMany([['x', 1], ['', 2]]), TypeError],
      [kv.setMany(null), TypeError],
      [kv.setMany(['ab']), TypeError],
      [kv.setMany([['x', 1, '5s']]), TypeError],
      [kv.getMany('ab'), TypeError],
      [kv.getMany(Array(32001).fill('k')), RangeError],
      [kv.deleteMany(Array(32001).fill('k')), RangeError],
      [kv.setMany(Array(32001).fill(['k', 1])), RangeError],
      [kv.setMany(Array(10001).fill(['k', 1, 5])), RangeError],
    ];
    for (const [promise, kind] of refusals) {
      await assert.rejects(promise, kind);
    }
    assert.equal(await kv.has('x'), false);
  });

  test('lists: prefixes, parts, values', async () => {
    const kv = await fresh();
    const names = Array.from({ length: 2300 }, (_, i) => `user:${i}`);
    await kv.setMany(names.map((name, i) => [name, i]));
    await kv.setMany({ 'other:1': 1, user: 1, 'user*:x': 1, 'ü1': 1, 'üx': null, '[a]': 1 });
    assert.deepEqual((await collect(kv.list('user:'))).sort(), [...names].sort());
    assert.deepEqual(await collect(kv.list('user*')), ['user*:x']);
    assert.deepEqual(await collect(kv.list('[a')), ['[a]']);
    assert.deepEqual(await collect(kv.list('nothing')), []);
    assert.equal((await collect(kv.list())).length, names.length + 6);
    const parts = [];
    let cursor;
    do {
      const list = kv.list('user:', { cursor, limit: 700 });
      const part = await collect(list);
      assert.ok(part.length <= 700);
      parts.push(...part);
      cursor = list.cursor;
    } while (cursor !== null);
    assert.deepEqual([...new Set(parts)].sort(), [...names].sort());
    const entries = await collect(kv.list('user:', { values: true }));
    assert.deepEqual(new Map(entries), new Map(names.map((name, i) => [name, i])));
    assert.deepEqual((await collect(kv.list('ü', { values: true }))).sort(), [['ü1', 1], ['üx', null]]);
    assert.equal((await collect(kv.list('', { values: true, limit: 5 }))).length, 5);
  });

  test('what lists refuse', async () => {
    const kv = await fresh();
    assert.throws(() => kv.list('a', { cursor: 'x' }), TypeError);
    assert.throws(() => kv.list('a', { limit: -1 }), RangeError);
    assert.throws(() => kv.list('\ud800'), TypeError);
    assert.throws(() => kv.list(5), TypeError);
    await assert.rejects(kv.list('p'.repeat(501)).next(), { code: 'TOO_BIG', message: 'size limit exceeded' });
  });

  test('usage and quota', async () => {
    const kv = await fresh({ quota: 100 });
    await kv.set('abc', 'de'); // 3 bytes of key, 4 of JSON
    const { leader, shard, ...usage } = await kv.usage();
    assert.deepEqual(usage, { keys: 1, usedBytes: 7, quotaBytes: 100 });
    assert.ok(leader > 0 && shard >= 0);
    const message = `QUOTA project ${kv.name}: 103 of 100 bytes of the storage quota would be used; delete keys or raise the quota with PROJECT SET-QUOTA`;
    const refused = { name: 'KvError', code: 'QUOTA', retryable: false, outcome: 'not-done', message };
    await assert.rejects(kv.set('abc', 'x'.repeat(98)), refused);
    await assert.rejects(kv.setMany({ abc: 'x'.repeat(98) }), refused);
    await assert.rejects(kv.setMany([['abc', 'x'.repeat(98), 1000]]), refused);
    await assert.rejects(kv.setMany([['q', 1, 60000], ['abc', 'x'.repeat(98), 1000]]), { code: 'QUOTA' });
    assert.equal(await kv.get('q'), null);
    assert.equal(await kv.get('abc'), 'de');
  });

  test('the cursor of an ordered list resumes after a break', async () => {
    const kv = await fresh();
    const all = ['k', 'k\0', 'k\0\0', 'k'.padEnd(65536, 'a'), 'kb', 'kü'];
    await kv.setMany(all.map((key) => [key, 1]));
    for (const reverse of [false, true]) {
      const seen = [];
      for (let cursor; cursor !== null && seen.length <= all.length;) {
        const list = kv.list('k', { reverse, cursor });
        for await (const key of list) {
          seen.push(all.indexOf(key));
          break;
        }
        ({ cursor } = list);
      }
      assert.deepEqual(seen, reverse ? [5, 4, 3, 2, 1, 0] : [0, 1, 2, 3, 4, 5]);
    }
  });
}
