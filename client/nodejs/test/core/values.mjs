// Values, whatever keeps them: a node or memory.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const MIB = 2 ** 20;
const VALUE_MAX = 16 * MIB;

// What goes in, and what comes out where that is not the same.
const VALUES = [
  ['an empty text', ''],
  ['a text', 'grün \u{1f600} \0 "\\\n'],
  ['half a surrogate pair', '\ud800'],
  ['0', 0],
  ['-0', -0, 0],
  ['numbers at their ends', [Number.MAX_SAFE_INTEGER, 1e300, 5e-324, -1.5]],
  ['truth', [true, false]],
  ['null', null],
  ['nothing in them', [[], {}, [[]], [null]]],
  ['an empty name', { '': '' }],
  ['a name that objects have', { ['__proto__']: 1, constructor: 2 }],
  ['undefined in an object', { a: 1, b: undefined }, { a: 1 }],
  ['undefined in an array', [1, undefined], [1, null]],
  ['a function in an object', { a: 1, f() {} }, { a: 1 }],
  ['NaN and infinities inside', [NaN, Infinity, { x: -Infinity }], [null, null, { x: null }]],
  ['a hole', [1, , 3], [1, null, 3]], // eslint-disable-line no-sparse-arrays
  ['a date', { at: new Date(0) }, { at: '1970-01-01T00:00:00.000Z' }],
  ['what toJSON() says', { toJSON: () => [1] }, [1]],
  ['a buffer', Buffer.from('ab'), { type: 'Buffer', data: [97, 98] }],
  ['boxes', [Object('x'), Object(1)], ['x', 1]],
  ['a map', { m: new Map([[1, 2]]) }, { m: {} }],
  ['depth', JSON.parse('['.repeat(1000) + ']'.repeat(1000))],
];

function cycle() {
  const value = {};
  value.self = value;
  return value;
}

const REFUSED = [
  [undefined, /^undefined is not a JSON value$/],
  [() => 1, /^a value of type function is not a JSON value$/],
  [Symbol('s'), /^a value of type symbol is not a JSON value$/],
  [NaN, /^NaN is not a JSON value$/],
  [-Infinity, /^-Infinity is not a JSON value$/],
  [1n, /BigInt/],
  [{ n: [1n] }, /BigInt/],
  [cycle(), /circular/],
  [{ toJSON() {} }, /is not a JSON value$/],
];

export function values({ fresh }) {
  test('values come back as JSON has them', async () => {
    const kv = await fresh();
    for (const [what, value, expected = value] of VALUES) {
      assert.equal(await kv.set('key', value), undefined, what);
      const got = await kv.get('key');
      assert.deepEqual(got, expected, what);
      assert.ok(!Object.is(got, -0));
      assert.equal(await kv.has('key'), true);
      assert.deepEqual(await kv.getMany(['key']), [expected], what);
    }
  });

  test('what is no JSON value is refused, and changes nothing', async () => {
    const kv = await fresh();
    await kv.set('key', 'old');
    const { version } = await kv.getVersioned('key');
    for (const [value, message] of REFUSED) {
      const expected = { name: 'TypeError', message };
      await assert.rejects(kv.set('key', value), expected);
      await assert.rejects(kv.set('key', value, 1000, { ifExists: true }), expected);
      await assert.rejects(kv.setMany({ other: 1, key: value }), expected);
      await assert.rejects(kv.cas('key', version, value), expected);
      await assert.rejects(kv.update('key', () => value), expected);
    }
    assert.equal(await kv.get('key'), 'old');
    assert.equal(await kv.has('other'), false);
  });

  test('sizes and their limits', async () => {
    const kv = await fresh();
    const largest = Buffer.alloc(VALUE_MAX, 'x');
    await kv.setBytes('large', largest);
    const refused = { name: 'KvError', code: 'TOO_BIG', retryable: false, outcome: 'not-done' };
    const message =
      `TOOBIG ${VALUE_MAX + 1} bytes exceed the limit of ${VALUE_MAX} bytes for an argument (max_value) ` +
      `or of ${VALUE_MAX + MIB / 2} bytes for a whole command`;
    await assert.rejects(kv.setBytes('large', Buffer.alloc(VALUE_MAX + 1)), { ...refused, message });
    await assert.rejects(kv.setManyText([['other', 'x', 1000], ['large', 'x'.repeat(VALUE_MAX + 1), 1000]]), { ...refused, message });
    await assert.rejects(kv.command(['APPEND', 'large', 'x']), {
      ...refused,
      message: `TOOBIG value of ${VALUE_MAX + 1} bytes exceeds the limit of ${VALUE_MAX} bytes (max_value)`,
    });
    await assert.rejects(kv.setBytes('large', Buffer.alloc(66 * MIB)), {
      ...refused,
      message: `the request exceeds the maximum size of ${65 * MIB} bytes`,
    });
    assert.equal(await kv.has('other'), false);
    assert.ok((await kv.getBytes('large')).equals(largest));
  });

  test('texts', async () => {
    const kv = await fresh();
    assert.equal(await kv.setText('raw', 'not JSON, grün'), undefined);
    assert.equal(await kv.getText('raw'), 'not JSON, grün');
    assert.equal(await kv.getText('nothing'), null);
    const message = 'the value of "raw" is not JSON: it was not written by kv.set()';
    for (const call of [kv.get('raw'), kv.getMany(['raw']), kv.getVersioned('raw'), kv.list('', { values: true }).next()]) {
      await assert.rejects(call, { name: 'KvError', code: 'NOT_JSON', retryable: false, message, keys: ['raw'] });
    }
    await kv.setManyText([['a', 'x'], ['b', '', 100000]]);
    assert.deepEqual(await kv.getManyText(['a', 'b', 'c']), ['x', '', null]);
    await assert.rejects(kv.setText('raw', 1), { name: 'TypeError', message: 'a text value must be a well-formed string, not 1' });
    await assert.rejects(kv.setText('raw', '\ud800'), TypeError);
  });

  test('texts of others among JSON', async () => {
    const kv = await fresh();
    const all = Array.from({ length: 250 }, (_, i) => `k${i}`);
    await kv.setMany(all.map((key) => [key, key]));
    await kv.setManyText([['k7', 'plain'], ['k200', '{']]);
    const foreign = await kv.getMany(all).catch((error) => error);
    assert.equal(foreign.message, 'the values of "k7", "k200" are not JSON: they were not written by kv.set()');
    assert.deepEqual([foreign.code, foreign.keys], ['NOT_JSON', ['k7', 'k200']]);
    // A list goes on behind them.
    const list = kv.list('', { values: true });
    const seen = new Set();
    const told = [];
    while (!list.done) {
      try {
        for await (const [key, value] of list) {
          assert.equal(value, key);
          seen.add(key);
        }
      } catch (/** @type {any} */ error) {
        assert.equal(error.code, 'NOT_JSON');
        told.push(...error.keys);
      }
    }
    assert.deepEqual([seen.size, new Set(told)], [248, new Set(['k7', 'k200'])]);
  });

  test('bytes', async () => {
    const kv = await fresh();
    const all = Uint8Array.from({ length: 256 }, (_, i) => i);
    const views = [all, Buffer.from(all), all.buffer, new DataView(all.buffer), new Uint16Array(all.buffer)];
    for (const view of views) {
      assert.equal(await kv.setBytes('key', view), undefined);
      const got = await kv.getBytes('key');
      assert.ok(Buffer.isBuffer(got) && got.equals(all));
    }
    await kv.setBytes('key', all.subarray(250, 252), 100000);
    assert.deepEqual([...(await kv.getBytes('key'))], [250, 251]);
    assert.ok((await kv.ttl('key')) <= 100000);
    for (const size of [0, 1, 16384, 16385, 100000]) {
      const bytes = Buffer.alloc(size, 0xc3);
      assert.equal(await kv.setBytes('key', bytes, null, { ifExists: true }), true);
      assert.ok((await kv.getBytes('key')).equals(bytes));
    }
    assert.equal(await kv.getBytes('nothing'), null);
    await kv.set('json', ['ü']);
    assert.equal(String(await kv.getBytes('json')), '["ü"]');
    // What was handed over may be written anew at once.
    const reused = Buffer.from('one');
    const stored = kv.setBytes('key', reused);
    reused.write('two');
    await stored;
    assert.equal(await kv.getText('key'), 'one');
    const message = /^bytes must be a Buffer, another typed array or an ArrayBuffer, not /;
    for (const bad of ['text', [1], null, undefined, 5]) {
      await assert.rejects(kv.setBytes('key', bad), { name: 'TypeError', message });
    }
  });
}
