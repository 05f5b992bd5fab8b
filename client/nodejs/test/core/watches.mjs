// Watches: of a prefix, with values, and of some keys.
import assert from 'node:assert/strict';
import { test } from 'node:test';

async function take(watch, count) {
  const items = [];
  while (items.length < count) {
    items.push((await watch.next()).value);
  }
  return items;
}

export function watches({ fresh, later }) {
  test('watch', async () => {
    const kv = await fresh();
    const watch = kv.watch('w:');
    assert.equal((await watch.next()).value.type, 'ready');
    await kv.set('other', 1);
    await kv.set('w:ü', 1);
    await kv.set('w:ü', 2, 100000);
    await kv.command(['PERSIST', 'w:ü']);
    await kv.command(['PEXPIRE', 'w:ü', 100]);
    await later(kv, 100);
    await kv.set('w:1', 1);
    await kv.delete('w:1');
    await kv.clear();
    const seen = [];
    for await (const event of watch) {
      if (event.type === 'change') {
        assert.ok(event.index > 0);
        seen.push(`${event.kind} ${event.key}`);
      }
      if (seen.length === 8) {
        break;
      }
    }
    assert.deepEqual(seen, [
      'set w:ü', 'set w:ü', 'persist w:ü', 'expire w:ü', 'expired w:ü', 'set w:1', 'del w:1', 'clear ',
    ]);
    assert.deepEqual(await watch.next(), { value: undefined, done: true });
  });

  test('a watch goes on where another one ended', async () => {
    const kv = await fresh();
    const first = kv.watch();
    const { value: ready } = await first.next();
    first.close();
    await kv.setMany({ a: 1 });
    await kv.set('b', 1);
    const seen = [];
    for await (const event of kv.watch('', { from: ready.index })) {
      seen.push(...(event.type === 'change' ? [event.key] : []));
      if (seen.length === 2) {
        break;
      }
    }
    assert.deepEqual(seen, ['a', 'b']);
  });

  test('a watch with values', async () => {
    const kv = await fresh();
    const watch = kv.watch('w:', { values: true });
    assert.equal((await watch.next()).value.type, 'ready');
    const changes = async (count) => {
      const seen = [];
      while (seen.length < count) {
        const { value: event } = await watch.next();
        seen.push(...(event.type === 'change' ? [event] : []));
      }
      return seen;
    };
    await kv.set('w:a', { n: 1 }, 100000);
    const [set] = await changes(1);
    assert.deepEqual([set.kind, set.key, set.value, set.version], ['set', 'w:a', { n: 1 }, set.index]);
    await kv.persist('w:a');
    assert.deepEqual((await changes(1)).map(({ kind, value }) => [kind, value]), [['persist', { n: 1 }]]);
    // What the key holds when it is told, and nothing where it has gone.
    await Promise.all(Array.from({ length: 200 }, (_, i) => kv.set(`w:${i}`, i)));
    assert.deepEqual(new Set((await changes(200)).map(({ value }) => value)), new Set(Array.from({ length: 200 }, (_, i) => i)));
    await kv.delete('w:a');
    await kv.clear();
    assert.deepEqual((await changes(2)).map(({ kind, value, version }) => [kind, value, version]), [['del', null, 0], ['clear', null, 0]]);
    // One that is no JSON fails its own step alone.
    await kv.setText('w:text', 'plain');
    await kv.set('w:b', 2);
    await assert.rejects(changes(1), { code: 'NOT_JSON', keys: ['w:text'] });
    assert.deepEqual((await changes(1)).map(({ value }) => value), [2]);
    watch.close();
    assert.deepEqual(await watch.next(), { value: undefined, done: true });
  });

  test('a watch of some keys', async () => {
    const kv = await fresh();
    await kv.set('user:1', 'Ann');
    const watch = kv.watch(['user:1', 'user:2']);
    const [first] = await take(watch, 1);
    assert.deepEqual(first.map(({ key, value }) => [key, value]), [['user:1', 'Ann'], ['user:2', null]]);
    assert.equal(first[0].version, (await kv.getVersioned('user:1')).version);
    await kv.set('user:3', 'nobody asked');
    const waiting = take(watch, 1);
    await kv.set('user:2', 'Bob');
    assert.deepEqual((await waiting)[0].map(({ value }) => value), ['Ann', 'Bob']);
    // Who reads slowly gets the latest, once.
    for (let i = 0; i < 20; i++) {
      await kv.set('user:1', i);
    }
    let last;
    for await (const entries of watch) {
      last = entries;
      if (entries[0].value === 19) {
        break;
      }
    }
    assert.deepEqual(last.map(({ value }) => value), [19, 'Bob']);
    assert.deepEqual(await watch.next(), { value: undefined, done: true });
  });

  test('a watch of some keys: expiry, clear, and what ends it', async () => {
    const kv = await fresh();
    await kv.set('a', 1);
    const controller = new AbortController();
    const watch = kv.watch(['a'], { signal: controller.signal });
    await take(watch, 1);
    await kv.expire('a', 300); // only now: the watch must have seen it alive
    await later(kv, 300);
    await kv.has('a');
    assert.deepEqual(await take(watch, 1), [[{ key: 'a', value: null, version: 0 }]]);
    await kv.set('a', 2);
    assert.equal((await take(watch, 1))[0][0].value, 2);
    await kv.clear();
    assert.equal((await take(watch, 1))[0][0].value, null);
    const end = watch.next();
    controller.abort(new Error('enough'));
    await assert.rejects(end, { message: 'enough' });
    const foreign = kv.watch(['text']);
    await kv.setText('text', 'plain');
    await assert.rejects(take(foreign, 2), { code: 'NOT_JSON' });
    assert.deepEqual(await foreign.next(), { value: undefined, done: true });
    assert.throws(() => kv.watch([]), { name: 'RangeError', message: 'a watch requires 1 to 1000 keys, not 0' });
    assert.throws(() => kv.watch(['a', '']), { name: 'TypeError', message: 'a key must not be empty' });
    assert.throws(() => kv.watch(['a'], { values: true }), { name: 'TypeError', message: 'this call has no option values; valid options are signal' });
  });

  test('a watch of some keys never shows half of an atomic write', async () => {
    const kv = await fresh();
    await kv.setMany({ from: 10, to: 0 });
    const transfers = [];
    for await (const [from, to] of kv.watch(['from', 'to'])) {
      assert.equal(from.value + to.value, 10);
      if (from.value === 0) {
        break;
      }
      transfers.push(kv.atomic().sum('from', -1).sum('to', 1).commit());
    }
    await Promise.all(transfers);
  });

  test('a watch reports a write that is issued right after it', async () => {
    const kv = await fresh();
    for (let i = 0; i < 10; i++) {
      const watch = kv.watch(`${i}:`);
      await kv.set(`${i}:early`, 1);
      await watch.next();
      await kv.set(`${i}:late`, 1);
      for await (const { type, key } of watch) {
        if (type === 'change') {
          assert.equal(key, `${i}:early`);
          break;
        }
      }
    }
  });

  test('queued events of a closed watch do not reach the next watch', async () => {
    const [kv, other] = [await fresh(), await fresh()];
    await kv.set('start', 1);
    const { version } = await kv.getVersioned('start');
    await kv.set('secret', 1);
    const closed = kv.watch('', { from: version });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200); // blocks this thread so that events queue up
    closed.close();
    const next = other.watch();
    await other.set('own', 1);
    for await (const { type, key } of next) {
      if (type === 'change') {
        assert.equal(key, 'own');
        break;
      }
    }
  });
}
