// Locks. They are renewed by the clock of this process, also those of a kv in memory.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from './eventually.mjs';

export function locks({ fresh, later }) {
  test('a lock has one holder, and a number that grows', async () => {
    const kv = await fresh();
    let inside = 0;
    const numbers = [];
    const work = async () => {
      const lock = await kv.lock('lock', { timeout: 60000 });
      inside += 1;
      assert.equal(inside, 1);
      numbers.push(lock.number);
      await sleep(5);
      inside -= 1;
      assert.equal(await lock.unlock(), true);
      assert.equal(await lock.unlock(), true);
      assert.equal(lock.signal.aborted, false);
    };
    await Promise.all(Array.from({ length: 5 }, work));
    assert.deepEqual(numbers, [...numbers].sort((a, b) => a - b));
    assert.deepEqual([new Set(numbers).size, await kv.has('lock')], [5, false]);
  });

  test('a lock is renewed while it is held, and guards writes', async () => {
    const kv = await fresh();
    const lock = await kv.lock('lock', { ttl: 12000 });
    await later(kv, 1); // A renewal changes the version only if it changes the expiry time.
    await eventually(async () => (await kv.getVersioned('lock')).version > lock.number);
    const message = 'another caller holds the lock "lock"';
    await assert.rejects(kv.lock('lock', { wait: 50 }), { name: 'KvError', code: 'LOCKED', retryable: true, message });
    assert.equal((await kv.atomic().check(lock).set('report', 'mine').commit()).ok, true);
    await kv.delete('lock');
    const next = await kv.lock('lock');
    assert.ok(next.number > lock.number);
    const late = await kv.atomic().check(lock).set('report', 'late').commit();
    assert.deepEqual([late.ok, late.failed, await kv.get('report')], [false, 'lock', 'mine']);
    while (!lock.signal.aborted) {
      await sleep(20); // a lock alone keeps no process from ending
    }
    assert.deepEqual([lock.signal.reason.code, lock.signal.reason.message], ['LOCK_LOST', 'the lock "lock" is lost: its key expired, or was deleted or overwritten']);
    assert.equal(await lock.unlock(), false);
    assert.equal(await next.unlock(), true);
  });

  test('what ends the wait for a lock', async () => {
    const kv = await fresh();
    const lock = await kv.lock('lock');
    const controller = new AbortController();
    const waiting = kv.lock('lock', { signal: controller.signal });
    setTimeout(() => controller.abort(new Error('enough')), 50);
    await assert.rejects(waiting, { message: 'enough' });
    await assert.rejects(kv.lock('lock', { wait: 0 }), { code: 'LOCKED' });
    await lock[Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose')]();
    assert.equal(await kv.has('lock'), false);
    await assert.rejects(kv.lock('lock', { ttl: 50 }), { name: 'RangeError', message: 'the ttl of a lock must be at least 100 ms, not 50' });
    await assert.rejects(kv.lock(''), TypeError);
    await assert.rejects(kv.lock('lock', { wait: -1 }), { name: 'RangeError', message: 'the wait option must be a number of milliseconds, not -1' });
  });

  test('waiters get a lock in order and leave no keys behind', async () => {
    const kv = await fresh();
    const name = 'ü'.repeat(30000);
    const order = [];
    const work = async (id) => {
      const lock = await kv.lock(name, { wait: Infinity });
      order.push(id);
      await lock.unlock();
    };
    await Promise.all([work(0).then(() => work(4)), work(1), work(2), work(3)]);
    assert.deepEqual(order, [0, 1, 2, 3, 4]);
    assert.equal((await kv.usage()).keys, 0);
  });

  test('locks exclude clients that use only the lock key, as earlier releases do', async () => {
    const kv = await fresh();
    const takeDirectly = async () => (await kv.atomic().check('lock', 0).set('lock', 'other', 3600000).commit()).ok;
    assert.equal(await takeDirectly(), true);
    await assert.rejects(kv.lock('lock', { wait: 20 }), { code: 'LOCKED' });
    const waiting = kv.lock('lock', { wait: Infinity });
    await kv.command(['ATOMIC', 'EQUAL', 'lock', '"other"', 'DEL', 'lock']);
    const lock = await waiting;
    assert.equal(await takeDirectly(), false);
    assert.equal(await lock.unlock(), true);
  });
}
