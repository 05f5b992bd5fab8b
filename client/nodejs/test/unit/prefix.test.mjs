// count() and deletePrefix() when their steps fail or meet other writers.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from '../../lib/guest.mjs';
import { serveKv } from '../../lib/host.mjs';
import { createMemoryKv } from '../../lib/memory.mjs';
import { collect } from '../core/eventually.mjs';
import { generator } from '../core/generated.mjs';

const require = createRequire(import.meta.url);
const { errorFor } = require('../../lib/errors.js');
const { Kv } = require('../../lib/kv.js');
const { MemoryLink } = require('../../lib/memory-link.js');

const numbered = (n, length = 4) => Array.from({ length: n }, (_, i) => /** @type {const} */ ([`a${String(i).padStart(length, '0')}`, i]));

test('pages shrink to the message limit of a sandbox', async (context) => {
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  const host = createMemoryKv();
  await host.setMany(numbered(100, 500));
  await Kv.rawAccess(host).command(['SET', Buffer.of(97, 255), '1']);
  serveKv(host, port1, { maxMessageBytes: 4096 });
  const kv = await connectGuest(port2);
  assert.deepEqual([await kv.count('a'), await kv.deletePrefix('a'), await kv.count()], [101, 101, 0]);
  await host.set('a'.repeat(5000), 1);
  await assert.rejects(kv.deletePrefix('a'), { code: 'TOO_BIG' });
});

test('a failure after the first step does not claim that nothing was deleted', async (context) => {
  const kv = createMemoryKv();
  await kv.setMany(numbered(1500));
  const link = /** @type {any} */ (MemoryLink.prototype);
  for (const [failing, outcome, left] of /** @type {const} */ ([[2, 'not-done', 1500], [4, 'unknown', 500]])) {
    let requests = 0;
    const { takeRequest } = link;
    const { mock } = context.mock.method(link, 'takeRequest', /** @this {unknown} */ function (...args) {
      const request = takeRequest.apply(this, args);
      if (++requests === failing) {
        throw errorFor('NO_LEADER', '');
      }
      return request;
    });
    await assert.rejects(kv.deletePrefix('a'), { code: 'NO_LEADER', retryable: true, outcome });
    mock.restore();
    assert.equal(await kv.count(), left);
  }
});

test('unawaited calls around deletePrefix have the effects and results of awaited ones', async () => {
  const seed = Number(process.env.IKV_SEED ?? process.env.IKV_TEST_SEED ?? 1);
  const random = generator(seed);
  for (let round = 0; round < 100; round++) {
    const calls = Array.from({ length: 15 }, (_, i) => {
      const [key, other] = [1, 2].map(() => random.of(['a', 'a1', 'ab', 'ab1', 'b']));
      return random.of([
        // Deletions that overlap can divide the keys between them in any way.
        (kv) => kv.deletePrefix(key).then(() => {}), (kv) => kv.set(key, i), (kv) => kv.get(key), (kv) => kv.delete(key),
        (kv) => kv.incr(key, 1, 1000), (kv) => kv.getMany([key, other]), (kv) => kv.setMany({ [key]: i, [other]: i }),
        (kv) => kv.deleteMany([key, other]), (kv) => kv.set(key, i, null, { ifMissing: true }), (kv) => kv.expire(key, 1000),
        (kv) => kv.atomic().check(key, 0).sum(other, 1).commit().then(({ ok }) => ok), (kv) => kv.clear(),
      ]);
    });
    const [awaited, unawaited] = [1, 2].map(() => createMemoryKv({ now: () => 1e12 }));
    const expected = [];
    for (const call of calls) {
      expected.push(await call(awaited));
    }
    assert.deepEqual(await Promise.all(calls.map((call) => call(unawaited))), expected, `IKV_SEED=${seed}, round ${round}`);
    const [one, two] = await Promise.all([awaited, unawaited].map((kv) => collect(kv.list('', { values: true }))));
    assert.deepEqual(two, one, `IKV_SEED=${seed}, round ${round}`);
  }
});

test('a request concerns only the deletions of its keys, and they delete each key once', async (context) => {
  const kv = createMemoryKv();
  const precede = context.mock.method(require('../../lib/prefix.js').PrefixDeletion.prototype, 'precede');
  await Promise.all([...numbered(100).map(([key]) => kv.deletePrefix(key)), kv.set('a0007:key', 1)]);
  assert.equal(precede.mock.callCount(), 1);
  const requests = context.mock.method(/** @type {any} */ (MemoryLink.prototype), 'takeRequest');
  await Promise.all(numbered(50).flatMap(([key]) => [kv.deletePrefix('a'), kv.set(key, 1)]));
  assert.ok(requests.mock.callCount() <= 4 * 50, `${requests.mock.callCount()} requests`);
  assert.equal(await kv.count('a'), 1);
});
