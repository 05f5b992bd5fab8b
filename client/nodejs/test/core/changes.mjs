// Changes that depend on what is there, and the rest of kv's methods.
import assert from 'node:assert/strict';
import { test } from 'node:test';

export function changes({ fresh, later }) {
  test('conditions of set', async () => {
    const kv = await fresh();
    assert.equal(await kv.set('key', 1, null, { ifExists: true }), false);
    assert.equal(await kv.set('key', 1, 100000, { ifMissing: true }), true);
    assert.equal(await kv.set('key', 2, null, { ifMissing: true }), false);
    assert.equal(await kv.set('key', 3, null, { keepTtl: true }), undefined);
    assert.ok((await kv.ttl('key')) < Infinity);
    assert.equal(await kv.get('key'), 3);
    assert.equal(await kv.setText('key', 'x', null, { ifMissing: true }), false);
    const both = kv.set('key', 1, null, { ifMissing: true, ifExists: true });
    await assert.rejects(both, { name: 'TypeError', message: 'ifMissing and ifExists are mutually exclusive' });
  });

  test('versions', async () => {
    const kv = await fresh();
    assert.equal(await kv.getVersioned('key'), null);
    assert.equal(await kv.cas('key', 0, 'first'), true);
    assert.equal(await kv.cas('key', 0, 'second'), false);
    const { value, version } = await kv.getVersioned('key');
    assert.equal(value, 'first');
    assert.equal(await kv.cas('key', version, 'third', 100000), true);
    assert.ok((await kv.ttl('key')) <= 100000);
    assert.equal(await kv.cas('key', version, 'fourth'), false);
    assert.equal(await kv.casDelete('key', version), false);
    assert.equal(await kv.casDelete('key', (await kv.getVersioned('key')).version), true);
    // Deleted and written again is not the same.
    await kv.set('key', 1);
    const old = await kv.getVersioned('key');
    await kv.delete('key');
    await kv.set('key', 1);
    assert.equal(await kv.cas('key', old.version, 2), false);
    await assert.rejects(kv.cas('key', -1, 1), { name: 'RangeError', message: 'a version must be at least 0, not -1' });
    await assert.rejects(kv.cas('key', '1', 1), { name: 'TypeError', message: 'a version must be a number, not a value of type string' });
  });

  test('update: nothing is lost', async () => {
    const kv = await fresh();
    let attempts = 0;
    const add = (n) => {
      attempts += 1;
      return (n ?? 0) + 1;
    };
    const sums = await Promise.all(Array.from({ length: 30 }, () => kv.update('n', add, null, { timeout: 60000 })));
    assert.ok(attempts <= 90, `${attempts} attempts`);
    assert.deepEqual(sums.sort((a, b) => a - b), Array.from({ length: 30 }, (_, i) => i + 1));
    // Another writer between the read and the write: the function sees what that one wrote.
    const seen = [];
    const cart = await kv.update('cart', async (items) => {
      seen.push(items);
      if (seen.length === 1) {
        await kv.set('cart', ['theirs']);
      }
      return [...(items ?? []), 'mine'];
    });
    assert.deepEqual([seen, cart, await kv.get('cart')], [[null, ['theirs']], ['theirs', 'mine'], ['theirs', 'mine']]);
  });

  test('update: times to live', async () => {
    const kv = await fresh();
    const add = (n) => (n ?? 0) + 1;
    await kv.update('n', add);
    assert.equal(await kv.ttl('n'), Infinity);
    await kv.update('n', add, 500000);
    await kv.update('n', add);
    await kv.update('n', add, null);
    const left = await kv.ttl('n');
    assert.ok(left > 400000 && left <= 500000, `${left}`);
    await kv.update('n', add, Infinity);
    assert.equal(await kv.ttl('n'), Infinity);
    await kv.update('n', add, 300);
    await later(kv, 300);
    assert.equal(await kv.update('n', add), 1);
  });

  test('update: what ends it', async () => {
    const kv = await fresh();
    await kv.set('key', 'old');
    const thrown = new Error('enough');
    await assert.rejects(kv.update('key', () => Promise.reject(thrown)), thrown);
    await assert.rejects(kv.update('key', 5), { name: 'TypeError', message: 'update() needs a function from the old value to the new one, not 5' });
    await assert.rejects(kv.update('key', () => {}), { name: 'TypeError', message: 'undefined is not a JSON value' });
    await assert.rejects(kv.update('key', () => 1, null, { signal: AbortSignal.abort() }), { name: 'AbortError' });
    assert.equal(await kv.get('key'), 'old');
    // One that never wins gives up at its deadline.
    let n = 0;
    const never = kv.update('key', () => kv.set('key', (n += 1)).then(() => 'mine'), null, { timeout: 300 });
    const error = await never.catch((reason) => reason);
    if (error.code !== 'UNKNOWN_OUTCOME') { // a slow server may leave its last write without an answer
      assert.deepEqual([error.name, error.code, error.retryable], ['KvError', 'TIMEOUT', true]);
      // Its last read may be what the deadline ends.
      assert.match(error.message, /^update\(\) timed out .*, on the key "key"$|^no answer from /);
      assert.equal(await kv.get('key'), n === 0 ? 'old' : n); // The deadline can pass during the first read.
    }
  });

  test('counters', async () => {
    const kv = await fresh();
    assert.deepEqual([await kv.incr('n'), await kv.incr('n', 5), await kv.incr('n', -10), await kv.get('n')], [1, 6, -4, -4]);
    assert.equal(await kv.incr('big', Number.MAX_SAFE_INTEGER), Number.MAX_SAFE_INTEGER);
    assert.equal(await kv.incr('big'), 2n ** 53n);
    const refused = { name: 'KvError', code: 'REFUSED', retryable: false, message: 'ERR value is not an integer or out of range' };
    for (const value of ['x', 1.5, true, null, [1]]) {
      await kv.set('no number', value);
      await assert.rejects(kv.incr('no number'), refused);
    }
    await kv.setText('most', String(2n ** 63n - 1n));
    await assert.rejects(kv.incr('most'), { code: 'REFUSED', message: 'ERR increment or decrement would overflow' });
    await assert.rejects(kv.incr('n', 1.5), { name: 'RangeError', message: 'the increment must be a safe integer, not 1.5' });
    await assert.rejects(kv.incr('n', '1'), { name: 'TypeError', message: 'the increment must be a number, not a value of type string' });
  });

  test('signals and timeouts', async () => {
    const kv = await fresh();
    await kv.set('key', 1, null, { timeout: 10000 });
    assert.equal(await kv.get('key', { timeout: 10000, signal: new AbortController().signal }), 1);
    const signal = AbortSignal.abort();
    await assert.rejects(kv.get('key', { signal }), { name: 'AbortError' });
    await assert.rejects(kv.set('key', 2, null, { signal }), { name: 'AbortError' });
    const controller = new AbortController();
    const reads = Array.from({ length: 10 }, () => kv.get('key', { signal: controller.signal }));
    controller.abort(new Error('enough'));
    const ends = await Promise.all(reads.map((read) => read.catch((error) => error.message)));
    assert.deepEqual(new Set(ends), new Set(['enough']));
    for (const timeout of [0, -1, NaN, 1e10]) {
      await assert.rejects(kv.get('key', { timeout }), RangeError);
    }
    await assert.rejects(kv.get('key', { timeout: '5' }), TypeError);
    await assert.rejects(kv.get('key', { signal: {} }), TypeError);
    assert.equal(await kv.get('key'), 1);
  });
}
