// Random unawaited calls over a transport that reorders and refuses requests. Their results must equal those of running
// the calls one after another.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Emitter } from '../../lib/emitter.js';
import { KvError } from '../../lib/errors.js';
import { Kv } from '../../lib/kv.js';
import { MemoryLink } from '../../lib/memory-link.js';
import { createMemoryKv } from '../../lib/memory.js';
import { Request } from '../../lib/request.js';
import { defineStore } from '../../lib/store.js';

const FIRST_SEED = Number(process.env.IKV_TEST_SEED ?? 0);
const SEEDS = process.env.IKV_TEST_SEED === undefined ? 15 : 200;
const KEYS = ['a:1', 'a:2', 'b:1', 'b:2'];
const turn = () => new Promise(setImmediate);
const times = (length, make) => Array.from({ length }, (_, i) => make(i));

// Holds each request until the test lets it run.
class HeldLink {
  /** @type {{ parts: any[], counts: number[] }} */
  #words = { parts: [], counts: [] };
  server = new MemoryLink('p', undefined, () => 1);
  held = [];
  timeout = 3600000;
  closed = false;
  soon = queueMicrotask.bind(globalThis);

  constructor(limits, sendsTransactionsAlone) {
    this.limits = { maxRequests: 100000, maxBytes: 2 ** 28, maxReply: 2 ** 28, ...limits };
    this.sendsTransactionsAlone = sendsTransactionsAlone;
  }

  openProject = (_, make) => make(0);
  piece = (content) => this.#words.parts.push(content) && content.length;
  text = this.piece;
  bytes = this.piece;
  number = (count) => this.#words.counts.push(count);
  abandon() {}

  add(op, _project, _timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const request = new Request(op, this.#words.parts, this.#words.counts, size, valueSize, number, extra);
    const run = () => this.server.add(op, 0, 0, ...request.writeTo(this.server), number, extra, resolve, reject, decode);
    this.#words = { parts: [], counts: [] };
    return this.held.push({ run, reject, text: request.commands().map((words) => words.slice(0, 2).join(' ')).join() });
  }

  close() {
    this.closed = true;
    this.held.splice(0).forEach(({ reject }) => reject(new KvError('UNKNOWN_OUTCOME', 'closed')));
  }

  // Runs the requests in flight, and returns their commands.
  async step() {
    await turn();
    return this.held.splice(0).map(({ run, text }) => run() && text);
  }
}

function open(limits = {}, sendsTransactionsAlone = false) {
  const link = new HeldLink(limits, sendsTransactionsAlone);
  const store = new (defineStore(Emitter))(link);
  return { link, store, kv: store.project('p') };
}

// Returns a function that makes the same call on any kv.
function drawCall(random, n) {
  const [key, other] = times(2, () => KEYS[random(KEYS.length)]);
  const calls = [
    (kv, options) => kv.set(key, n, null, options),
    (kv, options) => kv.set(key, `text ${n}`, 60000, { ...options, ifMissing: true }),
    (kv, options) => kv.setText(key, 'OK', null, options),
    (kv, options) => kv.get(key, options),
    (kv, options) => kv.getBytes(key, options),
    (kv, options) => kv.getVersioned(key, options).then((entry) => entry?.value),
    (kv, options) => kv.incr(key, n, options),
    (kv, options) => kv.delete(key, options),
    (kv, options) => kv.expire(key, n + 1, options),
    (kv, options) => kv.ttl(key, options),
    (kv, options) => kv.getManyText([key, other], options),
    (kv, options) => kv.setMany([[key, n], [other, -n, n % 2 ? 5000 : 0]], options),
    (kv, options) => kv.deleteMany([key, other], options),
    (kv, options) => kv.command(['RENAME', key, other], options),
    (kv, options) => kv.atomic().get(other).sum(key, 1).commit(options).then(({ entries }) => entries.get(other)?.value),
    (kv, options) => kv.atomic().check(key, 0).set(other, n).commit(options).then(({ ok }) => ok),
    (kv, options) => kv.listPage(key[0], '0', 100, options).then(([, keys]) => keys.sort()),
    (kv, options) => kv.command(['BROWSE', key[0]], options).then(([, entries]) => entries.map(([name]) => name)),
    (kv, options) => kv.command([n % 2 ? 'DBSIZE' : 'FLUSHDB'], options),
  ];
  return calls[random(random(2) ? 10 : calls.length)];
}

const outcomeOf = (call) => call.then((value) => ({ value }), ({ code, name }) => ({ error: typeof code === 'string' ? code : name }));

async function runRandomCalls(seed) {
  let state = ((seed * 7919) % 2147483646) + 1;
  const random = (limit) => (state = (state * 48271) % 2147483647) % limit;
  const { link, kv } = open({ maxReply: random(4) ? 2 ** 28 : 65536 }, random(2) === 0);
  const made = [];
  let pending = 0;
  for (let n = 0, rounds = 0; n < 150 || pending > 0; await turn()) {
    assert.ok(rounds++ < 2000, `IKV_TEST_SEED=${seed}: ${pending} calls never end`);
    for (let left = n < 150 ? random(12) : 0; left > 0; left--) {
      const call = drawCall(random, n++);
      const abort = new AbortController();
      pending++;
      made.push([call, outcomeOf(call(kv, { signal: abort.signal })).finally(() => pending--)]);
      if (random(15) === 0) {
        abort.abort();
      }
    }
    for (let left = 1 + random(3); left > 0 && link.held.length > 0; left--) {
      const [{ run, reject }] = link.held.splice(random(link.held.length), 1);
      void (random(6) === 0 ? reject(new KvError('BUSY', 'BUSY later', true)) : run());
    }
  }
  const reference = createMemoryKv({ now: () => 1 });
  for (const [call, outcome] of made) {
    const actual = await outcome;
    if (!['BUSY', 'AbortError'].includes(actual.error)) {
      assert.deepEqual(actual, await outcomeOf(call(reference)), `IKV_TEST_SEED=${seed}: ${call}`);
    }
  }
}

test('unawaited calls have the results of sequential ones', async () => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    await runRandomCalls(seed);
  }
});

test('a burst on one key takes one request, and so do identical reads', async () => {
  const { link, kv } = open();
  const sums = times(1000, () => kv.incr('n'));
  assert.equal((await link.step()).length, 1);
  assert.deepEqual(await Promise.all(sums), times(1000, (i) => i + 1));
  const reads = times(1000, () => kv.getBytes('n'));
  assert.deepEqual(await link.step(), ['GET n']);
  assert.equal(new Set(await Promise.all(reads)).size, 1000);
});

test('other keys, other prefixes, guests and eventual reads do not wait', async () => {
  const { link, store, kv } = open();
  const eventual = store.project('p', { consistency: 'eventual' });
  const calls = [eventual.atomic().set('a', 1).commit(), kv.get('a'), kv.listPage('a', '0', 1)];
  calls.push(kv.set('b', 1), kv.listPage('c', '0', 1), eventual.has('a'), Kv.rawAccess(kv).command(['PTTL', 'a']));
  assert.deepEqual(await link.step(), ['ATOMIC SET', 'SET b', 'SCAN 0', 'EXISTS a', 'PTTL a']);
  assert.deepEqual(await link.step(), ['GET a']);
  await link.step();
  await Promise.all(calls);
});

test('a write waits for an earlier eventual read', async () => {
  const { link, store } = open();
  const kv = store.project('p', { consistency: 'eventual' });
  const calls = [kv.get('a'), kv.set('a', 1)];
  assert.deepEqual([await link.step(), await link.step()], [['GET a'], ['SET a']]);
  await Promise.all(calls);
});

test('an unknown command and a script without keys wait for all calls, and all calls wait for them', async () => {
  for (const words of [['FUTURE', 'x'], ['EVAL', 'x', 0]]) {
    const { link, kv } = open();
    const ended = Promise.allSettled([kv.set('a', 1), kv.command(words), kv.get('b')]);
    assert.deepEqual([await link.step(), await link.step(), await link.step()], [['SET a'], [`${words[0]} x`], ['GET b']]);
    await ended;
  }
});

test('a call that times out in line has no effect, and its follower still waits', async () => {
  const { link, kv } = open();
  const first = kv.set('a', 1);
  await turn();
  const [late, last] = [kv.set('a', 2, null, { timeout: 1 }), kv.get('a')];
  await assert.rejects(late, { code: 'TIMEOUT', outcome: 'not-done' });
  assert.deepEqual([await link.step(), await link.step(), await last], [['SET a'], ['GET a'], 1]);
  await first;
});

test('calls wait for an aborted write that is in flight, and keep the bytes that they were given', async () => {
  const { link, kv } = open();
  const abort = new AbortController();
  const aborted = kv.set('a', 1, null, { signal: abort.signal });
  await turn();
  abort.abort();
  await assert.rejects(aborted, { name: 'AbortError' });
  const bytes = Buffer.from('2');
  const calls = [kv.setBytes('a', bytes), kv.get('a')];
  bytes.fill('3');
  assert.deepEqual([await link.step(), await link.step()], [['SET a'], ['SET a,GET a']]);
  assert.deepEqual(await Promise.all(calls), [undefined, 2]);
});

test('waiting calls are limited, and end when the store closes', async () => {
  const { store, kv } = open({ maxRequests: 4 });
  const calls = [kv.get('a'), kv.set('a', 0)].map(outcomeOf);
  await turn();
  calls.push(...times(4, () => outcomeOf(kv.set('a', 1))));
  await store.close();
  assert.deepEqual((await Promise.all(calls)).map(({ error }) => error), ['CLOSED', 'UNKNOWN_OUTCOME', 'CLOSED', 'CLOSED', 'CLOSED', 'BUSY']);
});
