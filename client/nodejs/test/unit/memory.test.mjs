// The in-memory kv: the suite that clusters pass, and what it has of its own.
import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import memory from '../../lib/memory.js';
import { suite } from '../core/all.mjs';

const { createMemoryKv, KvError } = /** @type {any} */ (memory);

// Before the suite, which would have it said already.
test('bytes that JSON makes numbers of are stored, and said once', async () => {
  const kv = createMemoryKv();
  const kinds = [];
  const take = ({ code, message }) => kinds.push(code, /the (\w+) in a value: use setBytes\(\)/.exec(message)?.[1]);
  process.on('warning', take);
  await kv.set('a', Buffer.from('x'));
  await kv.set('b', { deep: [Buffer.from('y')], words: new Uint16Array([1, 2]) });
  await kv.set('c', { 0: 1, type: 'Buffer', data: [{ type: 'Buffer', data: [] }] });
  await new Promise(setImmediate);
  process.off('warning', take);
  assert.deepEqual(kinds, ['KV_CONTENT_LOST', 'Buffer', 'KV_CONTENT_LOST', 'Uint16Array']);
  assert.deepEqual(await kv.get('a'), { type: 'Buffer', data: [120] });
});

const START = Date.now();

suite({
  isSimulated: true,
  fresh: async (options) => createMemoryKv({ ...options, now: () => START }),
  later: async (kv, ms) => kv.advance(ms),
});

test('its clock', async () => {
  let now = 1e12;
  const kv = createMemoryKv({ now: () => now, name: 'p' });
  assert.equal(kv.name, 'p');
  await kv.set('key', 1, 1000);
  now += 999;
  assert.deepEqual([await kv.get('key'), await kv.ttl('key')], [1, 1]);
  kv.advance(1);
  assert.equal(await kv.get('key'), null);
  assert.throws(() => kv.advance(-1), RangeError);
  assert.throws(() => kv.advance('1'), TypeError);
});

test('fake timers move it, and hold nothing back', async () => {
  mock.timers.enable({ apis: ['Date', 'setTimeout', 'setInterval', 'setImmediate'], now: 1e12 });
  try {
    const kv = createMemoryKv();
    const watch = kv.watch();
    await watch.next();
    await kv.set('key', 1, 1000);
    const next = async () => (await watch.next()).value;
    assert.equal((await next()).kind, 'set');
    assert.equal((await next()).type, 'progress');
    mock.timers.tick(999);
    assert.equal(await kv.get('key'), 1);
    mock.timers.tick(1);
    assert.equal((await next()).kind, 'expired');
    assert.equal((await next()).type, 'progress');
    assert.equal(await kv.get('key'), null);
    mock.timers.tick(5000); // silence
    assert.equal((await next()).type, 'progress');
  } finally {
    mock.timers.reset();
  }
});

test('each has keys of its own, and bad options are refused', async () => {
  const [one, two] = [createMemoryKv(), createMemoryKv()];
  await one.set('key', 1);
  assert.equal(await two.get('key'), null);
  assert.throws(() => createMemoryKv({ quotas: 1 }), { name: 'TypeError', message: 'createMemoryKv() has no option quotas; did you mean quota?' });
  assert.throws(() => createMemoryKv({ now: 5 }), TypeError);
  await assert.rejects(one.incr('x', 0.5), RangeError);
  await assert.rejects(one.command(['INFO']), KvError);
});

test('a value that JSON empties is stored, and said once', async () => {
  const kv = createMemoryKv();
  const warnings = [];
  const take = ({ code, message }) => {
    if (code === 'KV_CONTENT_LOST' && /Set|Error/.test(message)) {
      warnings.push(message);
    }
  };
  process.on('warning', take);
  await kv.set('a', { seen: new Set([1]), error: new Error('lost') });
  await kv.set('b', new Set([2]));
  await kv.set('c', [{}, new Set(), { text: '{}' }]);
  await new Promise(setImmediate);
  process.off('warning', take);
  const said = (kind) => `kv stores {} for the ${kind} in a value: JSON cannot represent its content`;
  assert.deepEqual(warnings, [said('Set'), said('Error')]);
  assert.deepEqual(await kv.get('a'), { seen: {}, error: {} });
});

test('a lock that the clock expires aborts its signal at once', async () => {
  const kv = createMemoryKv({ now: () => 1e12 });
  const lock = await kv.lock('job');
  kv.advance(29999);
  assert.equal(lock.signal.aborted, false);
  kv.advance(1);
  assert.equal(lock.signal.reason.code, 'LOCK_LOST');
});

test('a value that loses its class or properties causes a warning', async () => {
  const rich = createMemoryKv({ values: 'rich' });
  const warnings = [];
  const take = ({ message }) => warnings.push(message);
  process.on('warning', take);
  await rich.set('a', [new (class Point { x = 1; })(), Object.assign([], { total: 1 }), { [Symbol('s')]: 1 }]);
  await createMemoryKv().set('a', new (class Secret { #x = 1; y = this.#x; })());
  await new Promise(setImmediate);
  process.off('warning', take);
  assert.deepEqual(warnings.map((text) => /[A-Z]\w+/.exec(text)?.[0]), ['Point', 'Array', 'Object', 'Secret']);
  assert.deepEqual(await rich.get('a'), [{ x: 1 }, [], {}]);
});
