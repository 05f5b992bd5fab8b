// Times to live. later(kv, ms) lets that much time pass.
import assert from 'node:assert/strict';
import { test } from 'node:test';

// A new leader's clock may be this far ahead of its predecessor's.
const CLOCK_ERROR_MS = 200;

export function expiry({ fresh, later, isSimulated = false }) {
  // Returns a function that gives an upper bound on the time that has passed for the kv since this call.
  function stopwatch() {
    const began = performance.now();
    return () => (isSimulated ? 0 : performance.now() - began + CLOCK_ERROR_MS);
  }

  test('what lives for ever', async () => {
    const kv = await fresh();
    for (const ttl of [undefined, null, 0, -0, Infinity]) {
      await kv.set('key', 1, 1000000);
      await kv.set('key', 1, ttl);
      assert.equal(await kv.ttl('key'), Infinity, `${ttl}`);
      await kv.setBytes('key', Buffer.from('1'), 1000000);
      await kv.setText('key', '1', ttl);
      assert.equal(await kv.ttl('key'), Infinity, `${ttl}`);
    }
    assert.equal(await kv.ttl('nothing'), null);
  });

  test('another life for a key', async () => {
    const kv = await fresh();
    assert.deepEqual([await kv.expire('nothing', 1000), await kv.persist('nothing')], [false, false]);
    // In real time the key must outlive any pause between the two calls.
    await kv.set('session', { user: 7 }, isSimulated ? 300 : 100000);
    assert.equal(await kv.expire('session', 500000), true);
    await later(kv, 300);
    assert.deepEqual(await kv.get('session'), { user: 7 });
    const left = await kv.ttl('session');
    assert.ok(left > 400000 && left <= 500000, `${left}`);
    assert.deepEqual([await kv.persist('session'), await kv.persist('session'), await kv.ttl('session')], [true, false, Infinity]);
    assert.equal(await kv.expire('session', 0.5), true);
    await later(kv, 1);
    assert.equal(await kv.has('session'), false);
    for (const ttl of [0, null, undefined, Infinity]) {
      const message = `expire() needs milliseconds, not ${ttl}: use persist() to remove the expiry`;
      await assert.rejects(kv.expire('key', ttl), { name: 'RangeError', message });
    }
    await assert.rejects(kv.expire('key', -1), RangeError);
    await assert.rejects(kv.expire('key', '5s'), TypeError);
  });

  test('a key expires, for every method', async () => {
    const kv = await fresh();
    await kv.set('other', 1, 3600000);
    const elapsed = stopwatch();
    await kv.set('key', 1, 300);
    const left = (await kv.ttl('key')) ?? 0;
    assert.ok(left >= 300 - elapsed() && left <= 300, `${left}`);
    await later(kv, 300);
    assert.equal(await kv.get('key'), null);
    assert.deepEqual([await kv.has('key'), await kv.delete('key'), await kv.ttl('key')], [false, false, null]);
    assert.deepEqual([await kv.getVersioned('key'), await kv.getMany(['key', 'other'])], [null, [null, 1]]);
    assert.equal(await kv.incr('key'), 1);
    assert.equal(await kv.ttl('key'), Infinity);
    assert.equal((await kv.usage()).keys, 2);
  });

  test('the shortest and the longest', async () => {
    const kv = await fresh();
    await kv.set('short', 1, 0.1);
    await kv.set('long', 1, 2 ** 52);
    await later(kv, 5);
    assert.equal(await kv.has('short'), false);
    const left = await kv.ttl('long');
    assert.ok(left > 2 ** 52 - 1e6 && left <= 2 ** 52, `${left}`);
  });

  test('a TTL can be a decimal string, a BigInt or longer than the maximum', async () => {
    const kv = await fresh();
    for (const [ttl, ms] of /** @type {[any, number][]} */ ([['3600000', 3600000], [3600000n, 3600000], [Number.MAX_SAFE_INTEGER, 2 ** 52], [1e300, 2 ** 52]])) {
      await kv.setMany([['many', 1, ttl], ['expire', 1]]);
      await Promise.all([kv.set('set', 1, ttl), kv.expire('expire', ttl), kv.atomic().set('atomic', 1, ttl).commit()]);
      for (const left of await Promise.all(['many', 'expire', 'set', 'atomic'].map(kv.ttl))) {
        assert.ok(left > ms - 1e6 && left <= ms, `${ttl}: ${left}`);
      }
    }
    await kv.set('set', 1, '0');
    assert.equal(await kv.ttl('set'), Infinity);
    await kv.set('set', 1, null, { expiresAt: Number.MAX_SAFE_INTEGER });
    assert.equal(await kv.command(['PEXPIRETIME', 'set']), 2 ** 52);
  });

  test('times that are none', async () => {
    const kv = await fresh();
    for (const [ttl, name, what] of [
      [-1, 'RangeError', '-1'], [NaN, 'RangeError', 'NaN'], [-Infinity, 'RangeError', '-Infinity'],
      ...['', ' ', '10s', '0x10', '-1'].map((text) => [text, 'TypeError', 'a value of type string']), [[], 'TypeError', 'an array'],
      [true, 'TypeError', 'true'], [-5n, 'RangeError', '-5'], [{}, 'TypeError', 'a value of type object'],
    ]) {
      const start = name === 'TypeError' ? 'a ttl must be a number of milliseconds' : 'a ttl must be more than 0 milliseconds';
      const expected = { name, message: `${start}, not ${what}` };
      await assert.rejects(kv.set('key', 1, ttl), expected);
      await assert.rejects(kv.set('key', 1, ttl, { ifMissing: true }), expected);
      await assert.rejects(kv.setMany([['key', 1, ttl]]), expected);
      await assert.rejects(kv.cas('key', 0, 1, ttl), expected);
      await assert.rejects(kv.update('key', () => 1, ttl), expected);
    }
    assert.equal(await kv.has('key'), false);
  });

  test('expiresAt', async () => {
    const kv = await fresh();
    const now = Date.now();
    for (const expiresAt of [now + 60000, now + 59999.5, new Date(now + 60000)]) {
      await kv.set('key', 1);
      assert.equal(await kv.set('key', 2, null, { expiresAt }), undefined);
      assert.equal(await kv.command(['PEXPIRETIME', 'key']), now + 60000);
    }
    assert.equal(await kv.set('key', 3, null, { expiresAt: now + 1e6, ifMissing: true }), false);
    assert.equal(await kv.set('key', 3, undefined, { expiresAt: now + 1e6, ifExists: true }), true);
    assert.equal(await kv.get('key'), 3);
    // A time that has passed: the key is gone.
    for (const expiresAt of [now - 3600000, 0, -5, new Date(0), -Infinity]) {
      await kv.set('key', 1);
      await kv.set('key', 2, null, { expiresAt });
      assert.equal(await kv.get('key'), null);
    }
    await kv.set('key', 1, null, { expiresAt: null });
    assert.equal(await kv.ttl('key'), Infinity);
    await assert.rejects(kv.set('key', 1, null, { expiresAt: '2030' }), TypeError);
    await assert.rejects(kv.set('key', 1, null, { expiresAt: new Date(NaN) }), RangeError);
    for (const both of [[5, { expiresAt: now }], [5, { keepTtl: true }], [null, { keepTtl: true, expiresAt: now }], [Infinity, { keepTtl: true }]]) {
      const message = 'a ttl, keepTtl and expiresAt are mutually exclusive';
      await assert.rejects(kv.set('key', 1, ...both), { name: 'TypeError', message });
    }
  });
}
