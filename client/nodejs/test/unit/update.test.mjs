// Concurrent updates take turns without blocking each other. Time is simulated.
import { advance } from '../lib/simulated-time.mjs';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import kvModule from '../../lib/kv.js';
import linkModule from '../../lib/memory-link.js';

const add = (n) => (n ?? 0) + 1;

function handles(...names) {
  const link = new linkModule.MemoryLink('p', undefined, Date.now);
  return names.map((name) => /** @type {any} */ (new kvModule.Kv(link, 0, name, 0)));
}

// Loses its first attempt, so that `change` runs during a turn.
function updateInTurn(kv, key, change) {
  let attempts = 0;
  return kv.update(key, (n) => [() => kv.incr(key, 0), change, add][Math.min(attempts++, 2)](n));
}

test('the handles of a project share their turns', async () => {
  const all = handles(...Array(200).fill('p'));
  let attempts = 0;
  await Promise.all(all.map((kv) => kv.update('n', async (n) => {
    attempts++;
    await kv.get('other');
    return add(n);
  })));
  assert.deepEqual([await all[0].get('n'), attempts], [200, 399]);
});

test('nested updates finish, even in a cycle', async () => {
  const [kv] = handles('p');
  const nest = (outer, inner) => updateInTurn(kv, outer, (n) => kv.update(inner, add).then(() => add(n)));
  const all = Promise.all([nest('a', 'a'), nest('b', 'c'), nest('c', 'b')]);
  await advance(300);
  await all;
  assert.deepEqual(await kv.getMany(['a', 'b', 'c']), [2, 2, 2]);
});

test('a function that hangs delays only its key and project, and only briefly', async () => {
  const [kv, other] = handles('p', 'other');
  void updateInTurn(kv, 'n', () => new Promise(() => {}));
  await advance(10);
  await other.update('n', () => 0);
  await kv.update('m', add);
  const abort = new AbortController();
  const waiting = [{ timeout: 50 }, { signal: abort.signal }, {}].map((options) => kv.update('n', add, null, options).catch((error) => error.code));
  abort.abort({ code: 'aborted' });
  assert.equal(await waiting[1], 'aborted');
  await advance(50);
  assert.equal(await waiting[0], 'TIMEOUT');
  await advance(200);
  assert.equal(await waiting[2], 1);
});

test('a function that awaits an earlier call on its key releases that call after 250 ms', async () => {
  const [kv] = handles('p');
  const calls = [kv.update('n', (n) => calls[2].then(() => add(n))), kv.set('n', 5), kv.get('n')];
  await advance(250);
  assert.deepEqual(await Promise.all(calls), [6, undefined, 5]);
});

test('later calls wait for a brief asynchronous function, and other keys do not', async () => {
  const [kv] = handles('p');
  const calls = Promise.all([kv.update('n', (n) => new Promise((resolve) => setTimeout(resolve, 200, add(n)))), kv.get('n')]);
  await advance(100);
  assert.equal(await kv.update('other', add), 1);
  await advance(100);
  assert.deepEqual(await calls, [1, 1]);
});

test('functions that read their own key need no time and keep their turns', async () => {
  const [kv] = handles('p');
  let attempts = 0;
  await Promise.all(Array.from({ length: 200 }, () => kv.update('n', (n) => kv.get('n').then(() => ++attempts && add(n)))));
  assert.ok(await kv.get('n') === 200 && attempts < 400, `${attempts} attempts`);
});

test('a function that uses another key needs no time, even if a waiting call joins the two keys', async () => {
  const [kv] = handles('p');
  for (const join of [() => kv.getMany(['n', 'other']), () => kv.clear()]) {
    let isDone = false;
    const calls = Promise.all([kv.update('n', (n) => kv.get('other').then(() => add(n))), join()]).then(() => (isDone = true));
    await advance(0);
    assert.ok(isDone);
    await calls;
  }
});

test('a call that a synchronous function makes follows the update', async () => {
  const [kv] = handles('p');
  let inner;
  assert.equal(await kv.update('n', (n) => (inner = kv.incr('n', 10)) && add(n)), 1);
  assert.equal(await inner, 11);
});

// Returns a handle whose requests each take 10 ms, and end no earlier than `stallMs` from now.
function distantHandle(timeout, options = {}, stallMs = 0) {
  const resumesAt = Date.now() + stallMs;
  const link = new linkModule.MemoryLink('p', undefined, Date.now);
  const addNow = link.add.bind(link);
  link.add = (op, project, limit, size, valueSize, number, extra, resolve, ...rest) =>
    addNow(op, project, limit, size, valueSize, number, extra, (value) => setTimeout(resolve, Math.max(10, resumesAt - Date.now()), value), ...rest);
  return /** @type {any} */ (new kvModule.Kv(link, 0, 'p', timeout, options));
}

// Each returns updates that add 1 to the key a, and keep it busy for at least 200 ms.
const BACKLOGS = {
  burst: (kv) => Array.from({ length: 20 }, () => kv.update('a', add)),
  slow: (kv) => [kv.update('a', (n) => new Promise((resolve) => setTimeout(resolve, 200, add(n))))],
};
const JOINS = { getMany: (kv) => kv.getMany(['a', 'b']), commit: (kv) => kv.atomic().get('a').get('b').commit() };
const LATER_CALLS = [
  (kv, key, limits) => kv.get(key, limits), (kv, key, limits) => kv.has(key, limits), (kv, key, limits) => kv.getMany([key, 'c'], limits),
  (kv, key, limits) => kv.listPage(key, '0', 10, limits), (kv, key, limits) => kv.incr(key, 0, limits), (kv, key, limits) => kv.persist(key, limits),
  (kv, key, limits) => kv.atomic().sum(key, 0).commit(limits), (kv, key, limits) => kv.command(['EXISTS', key], limits),
  (kv, key, limits) => kv.update(key, refuse, null, limits).catch((error) => assert.equal(error.message, 'refused')),
];

function signalAfter(ms) {
  const abort = new AbortController();
  setTimeout(() => abort.abort(), ms);
  return abort.signal;
}

for (const [limit, limitsOf] of Object.entries({ timeout: (ms) => ({ timeout: ms }), signal: (ms) => ({ signal: signalAfter(ms) }) })) {
  test(`no ${limit} of a call ends behind updates that have more time`, async () => {
    const runs = Object.entries(BACKLOGS).flatMap(([name, backlog]) => LATER_CALLS.flatMap((call) => [undefined, ...Object.values(JOINS)].map(async (join) => {
      const kv = distantHandle(0);
      const limits = limitsOf(150);
      const updates = backlog(kv);
      const others = [join?.(kv), kv.update('unrelated', add, null, limits)];
      await assert.doesNotReject(call(kv, join ? 'b' : 'a', limits), `${name}, ${call}, ${join}`);
      await Promise.all([...updates, ...others]);
      assert.equal(await kv.get('a'), updates.length);
    })));
    await Promise.all([...runs, advance(2000)]);
  });

  test(`the ${limit} of a call releases only the updates that it waits for`, async () => {
    const runs = LATER_CALLS.flatMap((call) => [undefined, ...Object.values(JOINS)].map(async (join) => {
      const kv = distantHandle(0);
      const key = join ? 'b' : 'a';
      const otherKey = [...Array.from({ length: 20 }, () => kv.update('z', add)), kv.getMany(['y', 'z']), kv.delete('z')];
      const calls = [...BACKLOGS.burst(kv), join?.(kv), call(kv, key, limitsOf(150))];
      const later = [kv.update(key, () => -1), kv.set(key, 1000)];
      await Promise.all([...otherKey, ...calls, ...later]);
      // The released updates only add to the key.
      assert.deepEqual([await kv.get('z'), (await kv.get(key)) >= 1000], [null, true], `${call}, ${join}`);
    }));
    await Promise.all([...runs, advance(2000)]);
  });
}

// Each makes step i of a program whose updates do not conflict, so that it needs only a few round trips without an order.
const ALTERNATIONS = [
  ...LATER_CALLS.map((call) => (kv) => [kv.update('a', refuse).catch((error) => assert.equal(error.message, 'refused')), call(kv, 'a')]),
  ...[
    (kv, keys) => kv.getMany(keys), (kv, keys) => kv.deleteMany(keys), (kv) => kv.clear(),
    (kv, [key, next]) => kv.atomic().get(key).get(next).commit(),
    (kv, keys) => Promise.all(keys.map((key) => kv.getMany([key, 'shared']))),
  ].map((join) => (kv, i) => [kv.update(`k${i}`, add), join(kv, [`k${i}`, `k${i + 1}`])]),
];

test('no call times out in a long chain of alternating updates and other calls', async () => {
  const runs = ALTERNATIONS.map((step, number) => {
    const kv = distantHandle(600);
    return assert.doesNotReject(Promise.all(Array.from({ length: 80 }, (_, i) => step(kv, i)).flat()), `alternation ${number}`);
  });
  await Promise.all([...runs, advance(700)]);
});

test('alternating updates and other calls keep their order during a stall', async () => {
  const kv = distantHandle(1000, {}, 600);
  const calls = Array.from({ length: 10 }, () => [kv.update('a', add), kv.get('a')]).flat();
  const [results] = await Promise.all([Promise.all(calls), advance(1000)]);
  assert.deepEqual(results, calls.map((_, i) => (i >> 1) + 1));
});

test('updates keep their places if later calls have as much time, or use other keys', async () => {
  const runs = [[600, undefined], [0, { timeout: 600 }], [0, { signal: signalAfter(600) }]].flatMap(([timeout, limits]) => ['json', 'rich'].map(async (values) => {
    const kv = distantHandle(timeout, { values });
    const calls = [...Array.from({ length: 20 }, () => kv.update('a', add, null, limits)), kv.get('b', { timeout: 50 })];
    const sum = kv.atomic().sum('a', 100).commit(limits);
    assert.deepEqual([(await Promise.all(calls))[19], (await sum).ok, await kv.get('a')], [20, true, 120]);
  }));
  await Promise.all([...runs, advance(1000)]);
});

test('a waiting call keeps its timeout and signal, and then has no effect', async () => {
  const [kv] = handles('p');
  const abort = new AbortController();
  const calls = Promise.all([
    kv.update('n', () => new Promise((_, reject) => setTimeout(reject, 100, { code: 'thrown' })), null, { timeout: 50 }),
    kv.set('n', 5, null, { timeout: 50 }), kv.setMany({ n: 6 }, { signal: abort.signal }), kv.update('n', add, null, { timeout: 50 }), kv.incr('n'),
  ].map((call) => call.catch(({ code }) => code)));
  abort.abort({ code: 'aborted' });
  await advance(100);
  assert.deepEqual(await calls, ['thrown', 'TIMEOUT', 'aborted', 'TIMEOUT', 1]);
});

test('an eventual read does not wait for an update', async () => {
  const kv = /** @type {any} */ (new kvModule.Kv(new linkModule.MemoryLink('p', undefined, Date.now), 0, 'p', 0, { isEventual: true }));
  assert.deepEqual(await Promise.all([kv.update('n', add), kv.get('n'), kv.incr('n')]), [1, null, 2]);
});

function refuse(seen) {
  throw Object.assign(new Error('refused'), { seen });
}

test('updates that do not write share a read, unless it is older than the call', async (context) => {
  const [kv, other] = handles('p', 'p');
  await kv.set('list', [1]);
  const requests = context.mock.method(linkModule.MemoryLink.prototype, 'add');
  const pop = () => kv.update('list', (list) => refuse(list.pop())).catch(({ seen }) => seen);
  assert.deepEqual(await Promise.all(Array.from({ length: 100 }, pop)), Array(100).fill(1));
  assert.equal(requests.mock.callCount(), 2);
  let late;
  await kv.update('list', () => {
    void other.set('list', [2]);
    late = pop();
    refuse();
  }).catch(() => {});
  assert.equal(await late, 2);
});

test('slow functions that do not write do not all run one after another', async () => {
  const [kv] = handles('p');
  const slowRefusal = () => new Promise((resolve) => setTimeout(resolve, 200, 'seen')).then(refuse);
  const results = [];
  Array.from({ length: 40 }, () => kv.update('n', slowRefusal).catch(({ seen }) => results.push(seen)));
  await advance(500);
  assert.deepEqual(results, Array(40).fill('seen'));
});

test('a stalled source of setStream() delays no call on its key', async () => {
  const [kv] = handles('p');
  void kv.setStream('n', [/** @type {any} */ (new Promise(() => {}))]);
  const calls = Promise.all([kv.incr('n', 1, { timeout: 50 }), kv.update('n', add, null, { timeout: 50 })]);
  await advance(50);
  assert.deepEqual(await calls, [1, 2]);
});

test('random unawaited calls and updates have the results of awaited ones', async () => {
  const makers = [
    (kv, key) => kv.update(key, add), (kv, key) => kv.update(key, async (n) => add(n) * 2), (kv, key) => kv.incr(key), (kv, key) => kv.get(key),
    (kv, key) => kv.delete(key), (kv, key, other) => kv.getMany([key, other]), (kv, key, other) => kv.setMany({ [key]: 1, [other]: 2 }),
    (kv, key) => kv.update(key, refuse).catch(({ seen }) => seen), (kv, key) => kv.update(key, refuse).catch(({ seen }) => seen),
    (kv, key) => kv.deletePrefix(key).then(() => 0), (kv, key, other) => key === other && kv.clear(),
    (kv, key) => kv.setStream(key, ['4', Uint8Array.of(50)]),
  ];
  for (let run = 1; run <= 200; run++) {
    let seed = run;
    const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
    const [[kv], [reference]] = [handles('p'), handles('p')];
    const results = [];
    const expected = [];
    /** @type {any[][]} */
    const calls = Array.from({ length: 40 }, () => [makers[below(makers.length)], 'abc'[below(3)], 'abc'[below(3)]]);
    calls.push([(each) => each.getMany([...'abc'])]);
    for (const [make, ...keys] of calls) {
      expected.push(await make(reference, ...keys));
    }
    for (const [make, ...keys] of calls) {
      results.push(make(kv, ...keys));
      for (let ticks = below(4) === 0 ? below(20) : 0; ticks > 0; ticks--) {
        await undefined;
      }
    }
    assert.deepEqual(await Promise.all(results), expected, `seed ${run}`);
  }
});
