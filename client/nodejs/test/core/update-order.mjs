// update() keeps its place among the calls of its kv.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const add = (n) => (n ?? 0) + 1;

export function updateOrder({ fresh }) {
  test('later calls do not overtake an unawaited update', async () => {
    const kv = await fresh();
    const bytes = Uint8Array.of(55);
    const keys = ['n', 'other'];
    const calls = [
      kv.set('n', 1), kv.update('n', add), kv.get('n'), kv.update('n', async (n) => n * 10), kv.getManyText(keys), kv.set('other', 5),
      kv.incr('n', 1, 60000), kv.update('n', add), kv.delete('n'), kv.update('n', add), kv.setBytes('n', bytes),
      kv.update('n', add), kv.getOrSet('n', () => 0), kv.update('n', add), kv.clear(), kv.update('other', add),
    ];
    bytes.fill(0);
    keys.pop();
    assert.deepEqual(await Promise.all(calls), [undefined, 2, 2, 20, ['20', null], undefined, 21, 22, true, 1, undefined, 8, 8, 9, undefined, 1]);
    assert.deepEqual(await kv.getMany(['n', 'other']), [null, 1]);
  });

  test('a scan and deletePrefix follow an unawaited update', async () => {
    const kv = await fresh();
    assert.deepEqual(await Promise.all([kv.update('a:1', add), kv.count('a:')]), [1, 1]);
    assert.deepEqual(await Promise.all([kv.update('a:2', add), kv.deletePrefix('a:'), kv.update('a:1', add)]), [1, 2, 1]);
    assert.deepEqual(await kv.getMany(['a:1', 'a:2']), [1, null]);
  });

  test('the updates of one kv need one attempt each', async () => {
    const kv = await fresh();
    let attempts = 0;
    const expected = Array.from({ length: 20 }, (_, i) => i + 1);
    assert.deepEqual(await Promise.all(expected.map(() => kv.update('n', (n) => ++attempts && add(n)))), expected);
    assert.equal(attempts, 20);
  });

  test('the function of an update can await calls on its own key', async () => {
    const kv = await fresh();
    await Promise.all(Array.from({ length: 10 }, () => kv.update('n', (n) => kv.has('n').then(() => add(n)))));
    assert.equal(await kv.get('n'), 10);
  });
}
