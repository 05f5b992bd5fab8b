// incr() with a ttl.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const HOUR = 3600000;

export function counters({ fresh, later }) {
  test('incr sets the ttl only when it creates the counter', async () => {
    const kv = await fresh();
    const sums = await Promise.all(Array.from({ length: 20 }, () => kv.incr('new', 1, HOUR)));
    assert.deepEqual(sums.sort((a, b) => a - b), Array.from({ length: 20 }, (_, i) => i + 1));
    await kv.setMany({ permanent: 5, zero: 0 });
    for (const [key, sum] of /** @type {const} */ ([['new', 22], ['permanent', 7], ['zero', 2]])) {
      assert.equal(await kv.incr(key, 2, 9 * HOUR), sum);
    }
    const ttl = await kv.ttl('new');
    assert.ok(ttl > HOUR / 2 && ttl <= HOUR, `${ttl}`);
    assert.deepEqual([await kv.ttl('permanent'), await kv.ttl('zero')], [Infinity, Infinity]);
  });

  test('a counter starts again when it has expired', async () => {
    const kv = await fresh();
    assert.equal(await kv.incr('n', 5, 1), 5);
    await later(kv, 1);
    assert.equal(await kv.incr('n', undefined, String(HOUR)), 1);
    assert.ok((await kv.ttl('n')) <= HOUR);
  });

  test('incr takes its options after the ttl or in its place', async () => {
    const kv = await fresh();
    const signal = AbortSignal.abort();
    for (const rest of [[{ signal }], [null, { signal }], [HOUR, { signal }]]) {
      await assert.rejects(kv.incr('n', 1, ...rest), { name: 'AbortError' });
    }
    for (const rest of [[-1], [NaN, {}], ['soon'], [true], [{ ttl: 5 }], [{}, {}], [new Date()]]) {
      await assert.rejects(kv.incr('n', 1, ...rest), /TypeError|RangeError/, `${rest}`);
    }
    for (const none of [0, null, Infinity, false, NaN, { timeout: 60000 }]) {
      await kv.incr('n', 1, none);
    }
    assert.deepEqual([await kv.get('n'), await kv.ttl('n')], [6, Infinity]);
  });

  test('incr has the same results and errors with a ttl', async () => {
    const kv = await fresh();
    assert.deepEqual([await kv.incr('big', 2n ** 63n - 1n, HOUR), await kv.incr('low', -3, HOUR)], [2n ** 63n - 1n, -3]);
    await kv.set('text', 'x');
    await kv.queue('q').add(1);
    for (const key of ['big', 'text', 'kv:queue:q']) {
      const { code, message, reason } = await kv.incr(key).catch((error) => error);
      await assert.rejects(kv.incr(key, 1, HOUR), { code, message, reason, outcome: 'not-done' });
    }
    assert.equal(await kv.ttl('text'), Infinity);

    const full = await fresh({ quota: 3 });
    await assert.rejects(full.incr('n', 1000, HOUR), { code: 'QUOTA' });
    assert.equal(await full.has('n'), false);

    const rich = await fresh({ values: 'rich' });
    await rich.set('n', 1n);
    assert.deepEqual([await rich.incr('n', 1, HOUR), await rich.ttl('n')], [2n, Infinity]);
  });
}
