// The check of arguments does not change how a method looks or fails in other respects.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { KeyvInvoke } from '../../lib/keyv.mjs';
import { createMemoryKv } from '../../lib/memory.mjs';

test('a method that is called without its object rejects only the promise that it returns', async () => {
  const kv = createMemoryKv();
  const queue = kv.queue('jobs');
  await queue.add('data');
  const [job] = await queue.take();
  for (const method of [queue.count, job.ack, kv.atomic().commit]) {
    await assert.rejects(method(), TypeError);
  }
  await nextTurn(); // The test runner reports an unhandled rejection as a failure.
});

// Keyv 6 and the package async use these properties to decide how they call a function.
test('an async method can be recognized as one', () => {
  const kv = createMemoryKv();
  const queue = kv.queue('jobs');
  for (const method of [kv.getStream, kv.update, queue.add.bind(queue), KeyvInvoke.prototype.get]) {
    assert.deepEqual([method.constructor.name, method[Symbol.toStringTag]], ['AsyncFunction', 'AsyncFunction'], method.name);
  }
});

test('each method of a kv is a bound own property with the name and length of the method', () => {
  const kv = createMemoryKv();
  const byLength = [
    'atomic',
    'clear incr queue usage',
    'command count delete deleteMany deletePrefix get getBytes getMany getManyText getStream getText getVersioned has list ' +
      'lock persist setMany setManyText ttl watch',
    'casDelete expire',
    'getOrSet listPage set setBytes setStream setText update',
    'cas',
  ];
  for (const name of Object.getOwnPropertyNames(Object.getPrototypeOf(kv)).filter((each) => each !== 'constructor')) {
    const { value, ...attributes } = Object.getOwnPropertyDescriptor(kv, name) ?? {};
    assert.deepEqual(attributes, { writable: true, enumerable: false, configurable: true }, name);
    assert.deepEqual([value.name, value.length], [`bound ${name}`, byLength.findIndex((names) => names.split(' ').includes(name))]);
  }
});

test('a method can be mocked on one kv, or on the prototype for later ones', async (context) => {
  const kv = createMemoryKv();
  const { get, set } = kv;
  await set('a', 1);
  context.mock.method(kv, 'get', async () => 'own');
  const { mock } = context.mock.method(Object.getPrototypeOf(kv), 'get');
  assert.deepEqual([await kv.get('a'), await get('a'), mock.callCount()], ['own', 1, 0]);
  assert.deepEqual([await createMemoryKv().get('a'), mock.callCount()], [null, 1]);
});
