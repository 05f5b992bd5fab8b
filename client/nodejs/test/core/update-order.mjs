// An unawaited update() keeps its place among the calls of its kv.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const add = (n) => (n ?? 0) + 1;
const KEYS = ['a:1', 'a:2', 'b'];

/** @type {((kv: any, key: string, n: number) => Promise<unknown>)[]} */
const CALLS = [
  (kv, key, n) => kv.update(key, (old) => ((old ?? 0) * 3 + n) % 1000),
  (kv, key) => kv.update(key, add, 3600000),
  (kv, key) => kv.update(key, () => assert.fail('refused')).catch(({ message }) => message),
  (kv, key, n) => kv.set(key, n),
  (kv, key) => kv.get(key),
  (kv, key) => kv.incr(key),
  (kv, key) => kv.delete(key),
  (kv, key, n) => kv.setMany({ [key]: n, b: n }),
  (kv, key) => kv.atomic().sum(key, 2).commit().then(({ ok }) => ok),
  (kv) => kv.getMany(KEYS),
  (kv, _, n) => (n % 2 === 0 ? kv.clear() : kv.deletePrefix('a:').then(() => {})),
];

export function updateOrder({ fresh }) {
  test('a later call takes effect after an unawaited update', async () => {
    const kv = await fresh();
    for (const remove of [() => kv.delete('key'), () => kv.clear(), () => kv.deletePrefix('k')]) {
      const [updated, read] = await Promise.all([kv.update('key', add), kv.get('key'), remove()]);
      assert.deepEqual([updated, read, await kv.has('key')], [1, 1, false], `${remove}`);
    }
    assert.deepEqual(await Promise.all([1, 2, 3].map(() => kv.update('key', add))), [1, 2, 3]);
  });

  test('random unawaited calls with updates have the results of awaited ones', async () => {
    const kv = await fresh();
    for (let run = 1; run <= 6; run++) {
      let seed = run;
      const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
      const calls = Array.from({ length: 24 }, (_, n) => CALLS[below(CALLS.length)].bind(null, kv, KEYS[below(KEYS.length)], n));
      calls.push(() => kv.getMany(KEYS), () => kv.clear());
      const expected = [];
      for (const call of calls) {
        expected.push(await call());
      }
      assert.deepEqual(await Promise.all(calls.map((call) => call())), expected, `seed ${run}`);
    }
  });

  test('the function of an update can use its own key', async () => {
    const kv = await fresh();
    let read;
    await kv.update('n', (n) => (read = kv.get('n')) && add(n));
    assert.equal(await read, 1);
    const reading = async (n) => {
      await kv.get('other');
      await kv.getMany(['n', 'other']);
      return add(n);
    };
    const sums = await Promise.all([reading, add, reading, add, add, reading].map((change) => kv.update('n', change)));
    assert.deepEqual(sums.sort(), [2, 3, 4, 5, 6, 7]);
  });

  test('a call that waits for an update keeps its bytes, and can be aborted', async () => {
    const kv = await fresh();
    const [bytes, controller] = [Uint8Array.of(55), new AbortController()];
    const calls = [kv.update('n', add), kv.setBytes('n', bytes), kv.delete('n', { signal: controller.signal }).catch(({ name }) => name), kv.get('n')];
    bytes.fill(56);
    controller.abort();
    assert.deepEqual(await Promise.all(calls), [1, undefined, 'AbortError', 7]);
  });
}
