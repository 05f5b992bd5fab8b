// An argument is used or refused, never ignored. The tests are generated from the methods that each object really has,
// so a new method fails them until it has a sample here and a signature in lib/.
import assert from 'node:assert/strict';
import { test } from 'node:test';

// These only end something, and serve as listeners that receive arbitrary arguments.
const LISTENERS = ['close', 'disconnect', 'drain', 'stop', 'unlock'];
// Marks the position of the options in a sample.
export const OPTIONS = Symbol('options');
const WRONG = ['cache:', 'json', 'JSON', 'text', 60000, true, ['cache:home'], () => {}, new Map([['a', 1]]), new Date(), { noSuchOption: 1 }];
// What a method of a kv accepts in place of its options, because it is harmless and earlier releases accepted it.
const HARMLESS = { clear: true, get: 'json' };

function methodsOf(object) {
  const names = new Set();
  for (let at = object; at !== null && !['Object', 'Emitter', 'EventEmitter'].includes(at.constructor?.name); at = Object.getPrototypeOf(at)) {
    Object.getOwnPropertyNames(at).forEach((name) => names.add(name));
  }
  const isMethod = (name) => name !== 'constructor' && name !== 'capabilities' && typeof object[name] === 'function';
  return [...names].filter((name) => isMethod(name) && !LISTENERS.includes(name)).sort();
}

// Some iterators check their arguments at the first step.
async function run(object, name, args) {
  const result = object[name](...args);
  return typeof result?.next === 'function' ? result.next() : result;
}

/**
 * Calls each method with a surplus argument, and with wrong options.
 * @param {any} object
 * @param {Record<string, any[]>} samples valid arguments for all parameters of each method
 * @param {string[]} [indexed] the methods for which a number after the first argument is the index of an iteration
 * @param {string[]} [names]
 * @param {Record<string, unknown>} [harmless] the one wrong value that a method accepts in place of its options
 */
export async function checkRefusals(object, samples, indexed = [], names = methodsOf(object), harmless = {}) {
  assert.deepEqual(names, Object.keys(samples).sort(), 'each method needs a sample');
  for (const [name, sample] of Object.entries(samples)) {
    const valid = sample.map((item) => (item === OPTIONS ? {} : item));
    for (const wrong of WRONG) {
      const isWrongOption = sample.at(-1) === OPTIONS && wrong !== harmless[name];
      const calls = [[...valid, wrong], ...(isWrongOption ? [[...valid.slice(0, -1), wrong]] : [])];
      for (const args of calls.filter(({ length }) => !(wrong === 60000 && length === 2 && indexed.includes(name)))) {
        const refusal = { name: 'TypeError', message: /has no use for argument|has no option|options must be an object/ };
        await assert.rejects(run(object, name, args), refusal, `${name}() with ${wrong} as argument ${args.length}`);
      }
    }
  }
}

const READS_OF_KEY = ['get', 'getBytes', 'getStream', 'getText', 'getVersioned', 'has', 'ttl'];
const OF_KEY = [...READS_OF_KEY, 'count', 'delete', 'deletePrefix', 'persist'];
const OF_KEYS = ['deleteMany', 'getMany', 'getManyText'];
const sampling = (names, sample) => Object.fromEntries(names.map((name) => [name, sample]));

// The ways in which a method that is passed as a callback gets called.
const ITERATIONS = {
  'Array.map()': (items, call) => items.map(call),
  'Set.forEach()': (items, call) => new Set(items).forEach(call),
  'Map.forEach()': (items, call) => new Map(items.map((item, i) => [`name ${i}`, item])).forEach(call),
  'the values of an object': (items, call) => Object.entries({ ...items }).forEach(([name, item]) => call(item, name, { ...items })),
  'Array.from()': (items, call) => Array.from(items, call),
  'an index and a length': (items, call) => items.forEach((item, i) => call(item, i, items.length)),
};

function iterate(way, items, method) {
  const results = [];
  ITERATIONS[way](items, (...args) => results.push(method(...args)));
  return Promise.all(results);
}

export function signatures({ fresh }) {
  test('no method of a kv ignores an argument', async () => {
    const kv = await fresh();
    await kv.set('a', 1, 3600000);
    const before = await kv.getVersioned('a');
    await checkRefusals(kv, {
      ...sampling(OF_KEY, ['a', OPTIONS]),
      ...sampling(OF_KEYS, [['a'], OPTIONS]),
      ...sampling(['set', 'setText'], ['a', '2', null, OPTIONS]),
      ...sampling(['setMany', 'setManyText'], [{ a: '2' }, OPTIONS]),
      ...sampling(['clear', 'usage'], [OPTIONS]),
      ...sampling(['list', 'lock', 'watch'], ['b', OPTIONS]),
      ...('advance' in kv ? { advance: [0] } : {}),
      atomic: [],
      cas: ['a', before.version, 2, null, OPTIONS],
      casDelete: ['a', before.version, OPTIONS],
      command: [['DEL', 'a'], OPTIONS],
      expire: ['a', 1, OPTIONS],
      getOrSet: ['b', () => 2, null, OPTIONS],
      incr: ['a', 1, null, OPTIONS],
      listPage: ['', '0', 10, OPTIONS],
      queue: ['jobs'],
      setBytes: ['a', new Uint8Array(1), null, OPTIONS],
      setStream: ['a', ['2'], null, OPTIONS],
      update: ['a', () => 2, null, OPTIONS],
    }, [...OF_KEY, ...OF_KEYS, 'advance', 'command', 'queue'], methodsOf(kv), HARMLESS);
    const empty = sampling([...OF_KEYS, 'setMany', 'setManyText'], [[], OPTIONS]);
    await checkRefusals(kv, empty, OF_KEYS, Object.keys(empty).sort());
    await assert.rejects(kv.setMany([['a', 2, null, { ifMissing: true }]]), TypeError);
    await assert.rejects(kv.setMany(Promise.resolve({ a: 2 })), TypeError);
    await assert.rejects(kv.delete('a', 'b', 'c'), TypeError);
    await assert.rejects(kv.delete('a', 'b', { timeout: 5000 }), TypeError);
    assert.deepEqual([await kv.getVersioned('a'), (await kv.usage()).keys], [before, 1]);
  });

  test('no method of a queue, a job, a lock or an atomic operation ignores an argument', async () => {
    const kv = await fresh();
    const queue = kv.queue('jobs');
    await queue.add('data', { id: 'first' });
    const [job] = await queue.take({ lease: 3600000 });
    const lock = await kv.lock('lock');
    const operation = kv.atomic();
    await checkRefusals(queue, {
      ...sampling(['count', 'list', 'retryDead', 'take'], [OPTIONS]),
      ...sampling(['add', 'cancel', 'get', 'retry'], ['first', OPTIONS]),
      process: [() => {}, OPTIONS],
    }, ['cancel', 'get']);
    await checkRefusals(job, { ack: [OPTIONS], extend: [1000, OPTIONS], retry: [OPTIONS] });
    assert.deepEqual(methodsOf(lock), ['take']); // This method is internal.
    await checkRefusals(operation, {
      ...sampling(['delete', 'get', 'persist'], ['a']),
      ...sampling(['check', 'expire', 'sum'], ['a', 1]),
      ack: [job],
      commit: [OPTIONS],
      enqueue: ['jobs', 'data', OPTIONS],
      set: ['a', 1, null, OPTIONS],
    }, ['ack', 'delete', 'get', 'persist']);
    assert.throws(() => operation.check(lock, 5), TypeError);
    assert.equal((await operation.commit()).versions.size, 0);
    assert.deepEqual([await job.ack(), await lock.unlock('an event')], [true, true]);
  });

  test('methods serve as callbacks of iterations', async () => {
    const kv = await fresh();
    const keys = ['a', 'b'];
    for (const way of Object.keys(ITERATIONS)) {
      await kv.setMany({ a: 1, b: 2 });
      for (const name of READS_OF_KEY.filter((read) => read !== 'getStream')) {
        assert.deepEqual(await iterate(way, keys, kv[name]), await Promise.all(keys.map((key) => kv[name](key))), `${name}() in ${way}`);
      }
      assert.deepEqual(await iterate(way, [['a'], ['b']], kv.getMany), [[1], [2]], way);
      assert.deepEqual((await iterate(way, keys, kv.queue)).map(({ name }) => name), keys, way);
      assert.deepEqual(await iterate(way, keys, kv.delete), [true, true], way);
    }
    await Promise.all([{ a: 1 }, { b: 2 }].map(kv.setMany, kv));
    assert.deepEqual(await Promise.all(keys.map((key, ...more) => kv.get(key.toUpperCase(), ...more))), [null, null]);
    assert.deepEqual(await Promise.all([5].map(kv.incr.bind(kv, 'a'))), [6]);
    const operation = kv.atomic();
    keys.forEach(operation.delete, operation);
    assert.deepEqual([...(await operation.commit()).versions.keys()], keys);
    // A position must not become a value, and an element must not become a prefix.
    await assert.rejects(Promise.all(keys.map(kv.set)), TypeError);
    await assert.rejects(iterate('Map.forEach()', keys, kv.set), TypeError);
    await assert.rejects(Promise.all(keys.map(kv.clear)), TypeError);
  });

  test('harmless arguments that earlier releases accepted keep working', async () => {
    const kv = await fresh();
    await kv.setMany({ a: { n: 1 }, b: 'text', c: 3 });
    assert.deepEqual(await Promise.all(['a', 'b', 'missing'].map((key) => kv.get(key, 'json'))), [{ n: 1 }, 'text', null]);
    assert.deepEqual(await Promise.all([kv.update('c', (c) => c + 1), kv.get('c', 'json')]), [4, 4]);
    await assert.rejects(kv.get('a', 'json', { timeout: 5000 }), TypeError);
    for (const key of ['a', 'missing']) {
      await kv.set('b', 2);
      await kv.delete(key).then(kv.clear);
      assert.equal(await kv.has('b'), false);
    }
  });

  test('an argument without content is not refused', async () => {
    const kv = await fresh();
    await kv.setMany({ a: 1 }, 0);
    assert.deepEqual([await kv.get('a', false), await kv.get('a', null, undefined, null)], [1, 1]);
  });
}
