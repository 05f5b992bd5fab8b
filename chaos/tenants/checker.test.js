// The checker rejects results that a faulty client would give. test_chaos_tenants.py runs this file.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { createMemoryKv } = require('../../client/nodejs/lib/memory.js');
const { Checker, InvocationCheck } = require('./checker.js');
const functions = require('./functions.js');
const { Platform } = require('./platform.js');
const { Tenant } = require('./tenant.js');

/**
 * Returns a platform whose only host runs the functions on a kv in memory.
 * @param {object} faults replace methods of the kv
 */
function start(faults = {}) {
  const [checker, tenant, kv] = [new Checker(), new Tenant(1, 'ordinary'), Object.assign(createMemoryKv(), faults)];
  /** @param {import('./host-process.js').Request} request */
  const run = async ({ name, owner, id }) => {
    /** @type {object[]} */
    const calls = [];
    /** @type {import('./functions.js').Context['record']} */
    const record = (op, call, details) =>
      call.then((value) => calls.push({ op, value, ...details }) > 0, (error) => calls.push({ op, error, ...details }) < 0);
    await functions[name]({ kv, owner, id, receipts: [], record });
    return calls;
  };
  const parts = /** @type {any} */ ({ hosts: [{ run }], checker, pick: (/** @type {unknown[]} */ items) => items[0], record() {} });
  return { checker, kv, platform: new Platform(parts), tenant };
}

test('a correct kv passes', async () => {
  const { checker, platform, tenant } = start();
  await Promise.all([platform.stampede(tenant, 'cache'), platform.invoke(tenant, 'burst'), platform.auditLock(tenant)]);
  assert.deepEqual([checker.violations, checker.seen.locked], [0, 3]);
});

test('a getOrSet that stores nothing is caught', async () => {
  const { checker, platform, tenant } = start({ getOrSet: (/** @type {string} */ _, /** @type {() => unknown} */ load) => load() });
  await platform.invoke(tenant, 'cache');
  assert.equal(checker.seen['A CACHED VALUE IS MISSING'], 1);
});

test('a getOrSet that returns its own value instead of the stored one is caught', async () => {
  const { checker, kv, platform, tenant } = start();
  await platform.invoke(tenant, 'cache');
  Object.assign(kv, { getOrSet: (/** @type {string} */ _, /** @type {() => unknown} */ load) => load() });
  await platform.invoke(tenant, 'cache');
  assert.equal(checker.seen['A CACHED VALUE WAS REPLACED'], 1);
});

test('a value may be missing only for an invocation that began before it was seen', () => {
  const { checker, tenant } = start();
  const begin = () => new InvocationCheck(checker, tenant, undefined, 1);
  const read = (/** @type {unknown} */ value) => [{ op: 'cached', key: 'k', value, beganNs: 0, endedNs: 0 }];
  const early = begin();
  assert.deepEqual([begin().judge(read(`${tenant.owner}:1`)), early.judge(read(undefined)), begin().judge(read(undefined))], [true, true, false]);
});

test('a burst that reads another project is caught', async () => {
  const { checker, platform, tenant } = start({ get: createMemoryKv().get, has: createMemoryKv().has });
  await platform.invoke(tenant, 'burst');
  assert.equal(checker.seen['FOREIGN VALUE'], 32);
});

test('a lock that no waiter gets is caught', async () => {
  const { checker, platform, tenant } = start({ lock: () => Promise.reject(Object.assign(new Error('the lock is held'), { code: 'LOCKED' })) });
  await platform.auditLock(tenant);
  assert.equal(checker.violations, 3);
});
