// Several keys at once, and lists in the order of keys.
import assert from 'node:assert/strict';
import { test } from 'node:test';

async function collect(list) {
  const found = [];
  for await (const item of list) {
    found.push(item);
  }
  return found;
}

export function atomic({ fresh, later }) {
  test('all parts happen, or none', async () => {
    const kv = await fresh();
    await kv.set('stock', 5);
    const { version } = await kv.getVersioned('stock');
    const order = { apples: 2 };
    const done = await kv.atomic().check('stock', version).check('order:7', 0).set('order:7', order).sum('stock', -2).get('stock').commit();
    assert.equal(done.ok, true);
    assert.deepEqual([...done.versions.keys()], ['order:7', 'stock']);
    assert.deepEqual(done.entries.get('stock'), await kv.getVersioned('stock'));
    assert.deepEqual(await kv.getMany(['order:7', 'stock']), [order, 3]);
    assert.equal(done.versions.get('order:7'), (await kv.getVersioned('order:7')).version);
    const late = await kv.atomic().check('order:7', done.versions.get('order:7')).check('stock', version).delete('order:7').commit();
    assert.deepEqual(late, { ok: false, failed: 'stock', versions: new Map(), entries: new Map() });
    // A type or a quota in the way of one part is in the way of all.
    const wrong = kv.atomic().set('other', 1).sum('order:7', 1).commit();
    const message = 'ERR part 2: value is not an integer or out of range';
    await assert.rejects(wrong, { name: 'KvError', code: 'REFUSED', outcome: 'not-done', message });
    assert.equal(await kv.has('other'), false);
    const full = await fresh({ quota: 100 });
    await assert.rejects(full.atomic().set('a', 1).set('b', 'x'.repeat(100)).commit(), { code: 'QUOTA', message: /^QUOTA part 2: / });
    assert.equal(await full.has('a'), false);
  });

  test('parts about lives, and their order', async () => {
    const kv = await fresh({ values: 'rich' });
    await kv.set('b', 1, 100000);
    await kv.set('c', 1, 100000);
    const expiresAt = Date.now() + 100000;
    const { entries, versions } = await kv.atomic()
      .set('a', new Date(0), 300).set('d', 1n, null, { expiresAt }).set('b', 2, null, { keepTtl: true })
      .persist('c').sum('n', 5).get('n').delete('n').get('n').expire('n', 1000).get('a').get('none').commit();
    assert.deepEqual([entries.get('n'), entries.get('none'), entries.get('a')?.value], [null, null, new Date(0)]);
    assert.deepEqual([versions.get('n'), versions.size], [0, 5]);
    assert.deepEqual([await kv.get('b'), await kv.ttl('c'), await kv.get('d')], [2, Infinity, 1n]);
    assert.ok((await kv.ttl('b')) <= 100000);
    assert.equal(await kv.command(['PEXPIRETIME', 'd']), expiresAt);
    await later(kv, 300);
    assert.equal(await kv.get('a'), null);
  });

  test('many at once: nothing is lost', async () => {
    const kv = await fresh();
    await kv.setMany({ from: 100, to: 0 });
    const move = async () => {
      const { version } = await kv.getVersioned('from');
      return (await kv.atomic().check('from', version).sum('from', -1).sum('to', 1).commit()).ok || move();
    };
    await Promise.all(Array.from({ length: 20 }, move));
    assert.deepEqual(await kv.getMany(['from', 'to']), [80, 20]);
  });

  test('sum and incr take a BigInt', async () => {
    const kv = await fresh();
    await kv.atomic().sum('n', 2n ** 60n + 1n).commit();
    assert.equal(await kv.incr('n', 2n), 2n ** 60n + 3n);
    assert.throws(() => kv.atomic().sum('n', 2n ** 63n), RangeError);
    await assert.rejects(kv.incr('n', 2n ** 63n), RangeError);
  });

  test('sum adds to a stored BigInt', async () => {
    const kv = await fresh({ values: 'rich' });
    await kv.setMany([['big', 2n ** 70n, 3600000], ['text', 'x']]);
    await Promise.all(Array.from({ length: 5 }, () => kv.atomic().sum('big', 3n).sum('plain', 1).sum('big', -1).commit()));
    assert.equal((await kv.atomic().sum('big', 1).check('text', 0).commit()).failed, 'text');
    await assert.rejects(kv.atomic().sum('big', 1).sum('text', 1).commit(), { code: 'REFUSED' });
    assert.deepEqual(await kv.getMany(['big', 'plain']), [2n ** 70n + 10n, 5]);
    assert.notEqual(await kv.ttl('big'), Infinity);
    const { entries } = await kv.atomic().set('new', 1n).sum('new', 1).get('new').delete('big').sum('big', 7).commit();
    assert.deepEqual([entries.get('new').value, await kv.get('big')], [2n, 7]);
  });

  test('what a step refuses', async () => {
    const kv = await fresh();
    const step = kv.atomic();
    assert.throws(() => step.check('a'), { name: 'TypeError', message: 'a version must be a number, not undefined' });
    assert.throws(() => step.check({}, 1), { name: 'TypeError', message: 'check() takes a key and its version, or a lock' });
    assert.throws(() => step.set('', 1), { name: 'TypeError', message: 'a key must not be empty' });
    assert.throws(() => step.set('a', undefined), TypeError);
    assert.throws(() => step.set('a', 1, 5, { keepTtl: true }), { message: 'a ttl, keepTtl and expiresAt are mutually exclusive' });
    assert.throws(() => step.set('a', 1, null, { ifMissing: true }), { message: 'this call has no option ifMissing; valid options are expiresAt, keepTtl' });
    assert.throws(() => step.sum('a', 0.5), RangeError);
    assert.throws(() => step.expire('a', 0), RangeError);
    assert.deepEqual(await step.commit(), { ok: true, versions: new Map(), entries: new Map() });
    for (let i = 0; i < 1000; i++) {
      step.set(`k${i}`, i);
    }
    assert.throws(() => step.delete('a'), { name: 'RangeError', message: 'an atomic operation can have at most 1000 parts' });
    assert.equal((await step.commit()).versions.size, 1000);
    await assert.rejects(kv.atomic().set('a', 1).commit({ signal: AbortSignal.abort() }), { name: 'AbortError' });
    assert.equal(await kv.has('a'), false);
    // What was read is no JSON: the step has happened all the same.
    await kv.setText('text', 'plain');
    await assert.rejects(kv.atomic().get('text').commit(), { code: 'NOT_JSON', outcome: 'not-done' });
    await assert.rejects(kv.atomic().get('text').set('a', 1).commit(), { code: 'NOT_JSON', outcome: 'unknown' });
    assert.equal(await kv.get('a'), 1);
  });

  test('lists in the order of the keys', async () => {
    const kv = await fresh();
    const names = Array.from({ length: 2300 }, (_, i) => `user:${String(i).padStart(4, '0')}`);
    await kv.setMany([...names.map((name, i) => [name, i]), ['a', 'x'], ['ü', 'y'], ['z', null]]);
    assert.deepEqual(await collect(kv.list('user:', { reverse: false })), names);
    assert.deepEqual(await collect(kv.list('user:', { reverse: true })), [...names].reverse());
    assert.deepEqual(await collect(kv.list('', { start: 'user:2298', values: true })), [['user:2298', 2298], ['user:2299', 2299], ['z', null], ['ü', 'y']]);
    const part = { start: 'user:0100', end: 'user:0103' };
    assert.deepEqual(await collect(kv.list('user:', part)), names.slice(100, 103));
    assert.deepEqual(await collect(kv.list('user:', { ...part, reverse: true, limit: 2 })), ['user:0102', 'user:0101']);
    assert.deepEqual(await collect(kv.list('user:', { start: 'b', end: 'a' })), []);
    // Page by page, where keys come and go meanwhile.
    for (const reverse of [false, true]) {
      const seen = [];
      let cursor;
      do {
        const list = kv.list('user:', { reverse, cursor, limit: 450, values: true });
        seen.push(...(await collect(list)).map(([key]) => key));
        cursor = list.cursor;
        await kv.delete(seen.at(-1));
        await kv.set(seen.at(-1), 'again');
      } while (cursor !== null);
      assert.deepEqual(seen, reverse ? [...names].reverse() : names);
    }
    assert.throws(() => kv.list('', { start: 5 }), { name: 'TypeError', message: 'a prefix must be a well-formed string, not 5' });
    assert.throws(() => kv.list('', { start: 'a', cursor: '17' }), { message: /^invalid cursor: pass the cursor property/ });
  });

  test('a list in order with keys and values that are no text', async () => {
    const kv = await fresh();
    await kv.setText('a', 'plain');
    await kv.set('b', 2);
    const list = kv.list('', { reverse: false, values: true });
    await assert.rejects(list.next(), { code: 'NOT_JSON', keys: ['a'] });
    assert.deepEqual((await list.next()).value, ['b', 2]);
    // Values of more than an answer holds come page by page.
    const large = 'x'.repeat(3 << 20);
    await kv.setMany({ c: large, d: large, e: 1 });
    assert.deepEqual((await collect(kv.list('', { start: 'c', values: true }))).map(([key, value]) => [key, String(value).length]), [['c', 3 << 20], ['d', 3 << 20], ['e', 1]]);
  });
}
