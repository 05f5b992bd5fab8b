// Random unawaited calls over a transport that reorders and refuses requests. Their results must equal those of running
// the calls one after another.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { advance } from '../lib/simulated-time.mjs';
import { Emitter } from '../../lib/emitter.js';
import { KvError } from '../../lib/errors.js';
import { footprintOf } from '../../lib/footprint.js';
import { Kv } from '../../lib/kv.js';
import { MemoryLink } from '../../lib/memory-link.js';
import { createMemoryKv } from '../../lib/memory.js';
import { Op } from '../../lib/protocol.js';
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

  openProject = (options, make) => make(options);
  piece = (content) => this.#words.parts.push(content) && content.length;
  text = this.piece;
  bytes = this.piece;
  number = (count) => this.#words.counts.push(count);
  abandon() {}

  add(op, project, timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const request = new Request(op, this.#words.parts, this.#words.counts, size, valueSize, number, extra);
    const run = () => this.server.add(op, 0, 0, ...request.writeTo(this.server), number, extra, resolve, reject, decode);
    this.#words = { parts: [], counts: [] };
    return this.held.push({ run, reject, project, timeout, text: request.commands().map((words) => words.slice(0, 2).join(' ')).join() });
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

  // Returns how many round trips it takes until the calls have ended.
  async drain(calls) {
    const state = { isOver: false, rounds: 0 };
    void Promise.allSettled(calls).then(() => (state.isOver = true));
    for (; !state.isOver; await turn()) {
      assert.ok(state.rounds++ < 5000, 'the calls never end');
      await this.step();
    }
    return state.rounds;
  }
}

function open(limits = {}, sendsTransactionsAlone = false) {
  const link = new HeldLink(limits, sendsTransactionsAlone);
  const store = new (defineStore(Emitter))(link);
  return { link, store, kv: store.project('p') };
}

function randomOf(seed) {
  let state = ((seed * 7919) % 2147483646) + 1;
  return (limit) => (state = (state * 48271) % 2147483647) % limit;
}

// The functions below return functions that make the same call on any kv.
function plainCalls(key, other, n) {
  return [
    (kv, options) => kv.set(key, n, null, options),
    (kv, options) => kv.set(key, `text ${n}`, 60000, { ...options, ifMissing: true }),
    (kv, options) => kv.setText(key, 'OK', null, options),
    (kv, options) => kv.get(key, options),
    (kv, options) => kv.getBytes(key, options),
    (kv, options) => kv.incr(key, n, options),
    (kv, options) => kv.delete(key, options),
    (kv, options) => kv.expire(key, n + 1, options),
    (kv, options) => kv.ttl(key, options),
    (kv, options) => kv.getManyText([key, other], options),
    (kv, options) => kv.setMany([[key, n], [other, -n, n % 2 ? 5000 : 0]], options),
    (kv, options) => kv.deleteMany([key, other], options),
    (kv, options) => kv.command(['RENAME', key, other], options),
  ];
}

const unmergeableReads = (key, other) => [
  (kv, options) => kv.getVersioned(key, options).then((entry) => entry?.value),
  (kv, options) => kv.atomic().check(key, 0).get(other).commit(options).then(({ ok }) => ok),
  (kv, options) => kv.listPage(key[0], '0', 100, options).then(([, keys]) => keys.sort()),
  (kv, options) => kv.command(['BROWSE', key[0]], options).then(([, entries]) => entries.map(([name]) => name)),
  (kv, options) => kv.command(['DBSIZE'], options),
];

const unmergeableWrites = (key, other, n) => [
  (kv, options) => kv.atomic().get(other).sum(key, 1).commit(options).then(({ entries }) => entries.get(other)?.value),
  (kv, options) => kv.atomic().check(key, 0).set(other, n).commit(options).then(({ ok }) => ok),
];

// Without strictOrder, an unmergeable call has no fixed position, so it must not write, and its result is ignored.
function drawCall(random, n, strictOrder) {
  const [key, other] = times(2, () => KEYS[random(KEYS.length)]);
  const reads = unmergeableReads(key, other);
  const calls = random(3) > 0 ? plainCalls(key, other, n) : [
    (kv, options) => (n % 2 ? kv.clear(options) : kv.command(['FLUSHDB'], options)),
    ...(strictOrder ? [...reads, ...unmergeableWrites(key, other, n)] : reads.map((read) => (kv, options) => outcomeOf(read(kv, options)).then(() => {}))),
  ];
  return calls[random(calls.length)];
}

const outcomeOf = (call) => call.then((value) => ({ value }), ({ code, name }) => ({ error: typeof code === 'string' ? code : name }));

async function runRandomCalls(seed, strictOrder) {
  const random = randomOf(seed);
  const { link, store } = open({ maxReply: random(4) || !strictOrder ? 2 ** 28 : 65536 }, random(2) === 0);
  const handles = [{}, { consistency: 'session' }, { timeout: 600000 }].map((options) => store.project('p', { ...options, strictOrder }));
  const handleCount = 1 + random(handles.length);
  const made = [];
  let pending = 0;
  for (let n = 0, rounds = 0; n < 150 || pending > 0; await turn()) {
    assert.ok(rounds++ < 2000, `IKV_TEST_SEED=${seed}: ${pending} calls never end`);
    for (let left = n < 150 ? random(12) : 0; left > 0; left--) {
      const call = drawCall(random, n++, strictOrder);
      const kv = handles[random(handleCount)];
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

for (const strictOrder of [true, false]) {
  test(`unawaited calls have the results of sequential ones, with strictOrder: ${strictOrder}`, async () => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
      await runRandomCalls(seed, strictOrder);
    }
  });
}

// Makes 10 calls in each round trip, or all at once. A few kinds of calls form longer chains than a mix of all.
async function countRoundTrips(seed) {
  const random = randomOf(seed);
  const { link, store } = open({ maxReply: random(4) ? 2 ** 28 : 2 ** 20 }, random(2) === 0);
  const handles = times(1 + random(3), () => store.project('p', [
    {}, { timeout: 600000 }, { create: true }, { values: 'rich' }, { token: 't' }, { consistency: 'session' }, { consistency: 'eventual' },
  ][random(7)]));
  const keys = times([1, 4, 12][random(3)], (i) => `a:${i}`);
  const callsOf = (key, other, n) => [
    ...plainCalls(key, other, n), ...unmergeableReads(key, other), ...unmergeableWrites(key, other, n),
    (kv, options) => kv.command(['EVAL', 'x', 1, key], options),
    (kv, options) => kv.command(['FUTURE', key], options),
    (kv, options) => kv.usage(options),
  ];
  const kinds = times([1, 2, 3, 30][random(4)], () => random(callsOf('a', 'b', 0).length));
  const [isSteady, mixesTimeouts] = [random(2), random(2)];
  const calls = [];
  for (let n = 0; n < 400; n++) {
    const call = callsOf(keys[random(keys.length)], keys[random(keys.length)], n)[kinds[random(kinds.length)]];
    calls.push(outcomeOf(call(handles[random(handles.length)], { timeout: mixesTimeouts && random(2) ? 60000 : undefined })));
    if (isSteady && n % 10 === 9) {
      await link.step();
    }
  }
  return link.drain(calls);
}

test('no mix of calls takes a round trip for each call', async () => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + 3 * SEEDS; seed++) {
    const rounds = await countRoundTrips(seed);
    assert.ok(rounds <= 20, `IKV_TEST_SEED=${seed}: ${rounds} round trips`);
  }
});

test('writes with long keys, on overlapping keys, or from different handles are merged', async () => {
  const { link, store, kv } = open();
  const handles = [kv, store.project('p', { consistency: 'session' }), store.project('p', { consistency: 'session', timeout: 60000 })];
  const random = randomOf(1);
  for (const call of [
    () => kv.incr('k'.repeat(30000)),
    (i) => kv.setMany([[`k${random(8)}`, i], [`k${random(8)}`, i]]),
    (i) => handles[i % 3].incr('n'),
  ]) {
    assert.ok(await link.drain(times(200, call)) <= 6, `${call}`);
  }
});

test('a transaction uses the session of its calls, and a missing project fails only handles without create', async () => {
  const { link, store, kv } = open();
  const calls = [kv.set('a', 1), store.project('p', { consistency: 'session', create: true }).set('a', 2)].map(outcomeOf);
  await turn();
  assert.deepEqual(link.held.map(({ project }) => project.consistency), ['session']);
  for (let i = 0; i < 2; i++) {
    link.held.pop().reject(new KvError('AUTH', 'no project'));
    await turn();
  }
  await link.step();
  assert.deepEqual(await Promise.all(calls), [{ error: 'AUTH' }, { value: undefined }]);
});

test('a write whose timeout passes in the transaction of a backlog has an unknown outcome', async () => {
  const { link, kv } = open();
  const calls = times(4, (i) => outcomeOf(kv.incr('n', 1, { timeout: i % 2 ? 1000 : 100 })));
  await link.step();
  await link.step();
  await turn();
  assert.equal(link.held[0].timeout, 750);
  await advance(100);
  assert.deepEqual(await calls[2], { error: 'UNKNOWN_OUTCOME' });
  await link.step();
  assert.deepEqual(await calls[3], { value: 4 });
});

test('three unmergeable calls keep their position, and more still follow plain calls and precede clear()', async () => {
  const { link, kv } = open();
  const sum = () => kv.atomic().sum('n', 1).get('n').commit().then(({ entries }) => entries.get('n')?.value);
  const few = [kv.set('n', 10), sum(), kv.incr('n'), sum(), sum(), kv.get('n')];
  await link.drain(few);
  assert.deepEqual(await Promise.all(few), [undefined, 11, 12, 13, 14, 14]);
  const many = [...times(3, sum), kv.set('n', 100), ...times(50, sum), kv.clear(), kv.has('n')];
  assert.equal(await link.drain(many), 7);
  assert.deepEqual((await Promise.all(many)).slice(4), [...times(50, (i) => 101 + i), undefined, false]);
});

test('a call is not sent with less than a quarter of its timeout', async () => {
  const { link, kv } = open();
  const first = kv.set('a', 1);
  await turn();
  const calls = [kv.get('a'), kv.incr('a', 1, { timeout: 100 }), kv.incr('a', 2, { timeout: 100 }), kv.get('a')].map(outcomeOf);
  await advance(80);
  await link.drain([first, ...calls]);
  assert.deepEqual(await Promise.all(calls), [{ value: 1 }, { error: 'TIMEOUT' }, { error: 'TIMEOUT' }, { value: 1 }]);
});

test('reads whose replies can differ do not share a command', async () => {
  for (const words of [['SRANDMEMBER', 's'], ['HRANDFIELD', 's'], ['ZRANDMEMBER', 's'], ['RANDOMKEY'], ['TIME'], ['EVAL_RO', 'x', 1, 's']]) {
    const { link, kv } = open();
    const calls = times(3, () => outcomeOf(kv.command(words)));
    const sent = [await link.step(), await link.step(), await link.step()];
    assert.equal(sent.flat().join().split(',').length, 3, words.join(' '));
    await Promise.all(calls);
  }
});

test('only the beginning of a long key or prefix is used for ordering', () => {
  const long = 'k'.repeat(20000);
  for (const words of [['MGET', long], ['ATOMIC', 'CHECK', long, '0', 'GET', long], ['BROWSE', long], ['KEYS', long]]) {
    const { keys, sharedKeys, prefix } = footprintOf(new Request(Op.COMMAND, words, [], words.length, 0, 0, 0));
    assert.deepEqual(new Set([...keys, ...sharedKeys, prefix ?? keys[0]]), new Set([long.slice(0, 512)]));
  }
  const canMerge = (key) => footprintOf(new Request(Op.GET, [key], [], key.length, 0, 0, 0)).canMerge;
  assert.deepEqual(['k'.repeat(65536), 'é'.repeat(32769)].map(canMerge), [true, false]);
});

test('a scan that ends before it is sent releases later writes, and PING waits for nothing', async () => {
  const { link, kv } = open();
  const abort = new AbortController();
  const calls = [kv.set('slow', 1), kv.usage({ timeout: 1 }), kv.listPage('', '0', 1, { signal: abort.signal })].map(outcomeOf);
  calls.push(...[kv.command(['PING']), kv.set('other', 1)].map(outcomeOf));
  abort.abort();
  await advance(1);
  assert.deepEqual(await calls[1], { error: 'TIMEOUT' });
  assert.deepEqual(await link.step(), ['SET slow', 'PING', 'SET other']);
  await Promise.all(calls);
});

test('the order outlives a handle that is garbage collected', async () => {
  setFlagsFromString('--expose-gc');
  const { link, store } = open();
  const calls = [store.project('q').set('a', 1)];
  await turn();
  runInNewContext('gc')();
  calls.push(store.project('q').delete('a'));
  assert.deepEqual([await link.step(), await link.step()], [['SET a'], ['DEL a']]);
  await Promise.all(calls);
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
  await Promise.all([assert.rejects(late, { code: 'TIMEOUT', outcome: 'not-done' }), advance(1)]);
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
