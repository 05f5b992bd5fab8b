// Job queues. tests/conversations/queues.txt covers the commands behind them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { collect, eventually } from './eventually.mjs';

const HOUR = 3600000;
const EMPTY = { due: 0, delayed: 0, active: 0, dead: 0, oldestDueAge: null };

export function queues({ fresh, later }) {
  test('a job commits with the data, and takes effect once', async () => {
    const kv = await fresh();
    const emails = kv.queue('emails');
    assert.equal(await emails.add({ to: 'a' }, { delay: HOUR, id: 'welcome:7', attempts: 5 }), 'welcome:7');
    assert.equal(await emails.add({ to: 'b' }, { id: 'welcome:7' }), null);
    assert.equal((await kv.atomic().check('order:7', 9).enqueue('emails', 0).commit()).ok, false);
    await kv.atomic().set('order:7', {}).enqueue('emails', { order: 7 }).commit();
    const jobs = [];
    const worker = emails.process(async (job) => {
      jobs.push(job);
      await kv.atomic().sum('sent', 1).ack(job).commit();
    }, { concurrency: 10 });
    await eventually(async () => (await kv.get('sent')) === 1);
    assert.deepEqual(await emails.count(), { ...EMPTY, delayed: 1 });
    assert.equal(await emails.retry('welcome:7'), true);
    await eventually(() => jobs.length === 2);
    await worker.close();
    assert.deepEqual(jobs.map((job) => [job.data, job.attempt, job.signal.aborted]), [[{ order: 7 }, 1, false], [{ to: 'a' }, 1, false]]);
    assert.deepEqual([await kv.get('sent'), await emails.count(), await kv.has('kv:queue:emails')], [2, EMPTY, false]);
  });

  test('a worker keeps the order and its concurrency, and close() waits for it', async () => {
    const kv = await fresh({ values: 'rich' });
    const queue = kv.queue('q');
    const added = Array.from({ length: 120 }, (_, i) => BigInt(i));
    await added.reduce((step, n) => step.enqueue('q', n), kv.atomic()).commit();
    assert.deepEqual((await collect(queue.list({ limit: 110 }))).map(({ data }) => data), added.slice(0, 110));
    const [started, releases] = /** @type {any[][]} */ ([[], []]);
    const worker = queue.process(({ data }) => started.push(data) > 60 && new Promise((resolve) => releases.push(resolve)), { concurrency: 25 });
    await eventually(() => releases.length >= 25);
    const closed = worker.close();
    assert.equal(await Promise.race([closed, queue.count().then(({ due }) => due)]), 35);
    releases.forEach((release) => release());
    await closed;
    assert.deepEqual([started, (await queue.count()).active], [added.slice(0, 85), 0]);
    await kv.clear();
    assert.deepEqual(await queue.count(), EMPTY);
  });

  test('a failing job becomes a dead letter that can be retried', async () => {
    const kv = await fresh();
    const queue = kv.queue('q');
    await kv.command(['QADD', 'kv:queue:q', 'not JSON', 'ID', 'foreign', 'ATTEMPTS', 1]);
    const id = await queue.add('x', { attempts: 3, backoff: 0 });
    const worker = queue.process((job) => {
      throw new Error(`${job.data} failed ${job.attempt} times`);
    }, { concurrency: 2 });
    await eventually(async () => (await queue.count()).dead === 2);
    await worker.close();
    assert.match((await queue.get('foreign')).error, /not JSON/);
    assert.deepEqual([await queue.cancel('foreign'), await queue.cancel('foreign'), await queue.get('foreign')], [true, false, null]);
    const [dead] = await collect(queue.list({ state: 'dead' }));
    assert.deepEqual([dead.id, dead.state, dead.error, await queue.retryDead()], [id, 'dead', 'x failed 3 times', 1]);
    const [job] = await queue.take();
    assert.deepEqual([job.attempt, await job.retry({ delay: HOUR }), await job.ack()], [1, true, false]);
    assert.deepEqual(await queue.count(), { ...EMPTY, delayed: 1 });
  });

  test('the backoff doubles up to an hour', async () => {
    const queue = (await fresh()).queue('q');
    const id = await queue.add(1, { backoff: HOUR / 3 });
    for (const thirds of [1, 2, 3]) {
      await (await queue.take())[0].retry();
      const { time, createdAt } = await queue.get(id);
      assert.equal(Math.floor((time - createdAt) / (HOUR / 3)), thirds);
      await queue.retry(id);
    }
  });

  test('a worker that has lost its lease cannot write', async () => {
    const kv = await fresh();
    const queue = kv.queue('q');
    await queue.add(1);
    const [stale] = await queue.take({ lease: 100 });
    await later(kv, 100);
    assert.equal(stale.signal.reason.code, 'LEASE_LOST');
    const [job] = await queue.take();
    const { ok, failed } = await kv.atomic().sum('n', 1).ack(stale).commit();
    assert.deepEqual([ok, failed, await kv.get('n'), job.attempt, job.error], [false, 'kv:queue:q', null, 2, 'the lease expired']);
    assert.deepEqual([await stale.extend(), await stale.retry(), await job.extend(HOUR)], [false, false, true]);
    assert.deepEqual(await Promise.all([stale.ack(), job.ack()]), [false, true]);
  });

  test('a wait does not delay other calls, and ends with a job, its deadline or its signal', async () => {
    const kv = await fresh();
    const queue = kv.queue('q');
    assert.deepEqual([await queue.take(), await queue.take({ wait: 20 })], [[], []]);
    const stop = new AbortController();
    const aborted = assert.rejects(kv.queue('other').take({ wait: Infinity, signal: stop.signal }), { name: 'AbortError' });
    const waiting = queue.take({ wait: HOUR, count: 5 });
    await queue.add('late', { delay: 50 });
    await later(kv, 50);
    assert.deepEqual((await waiting).map(({ data }) => data), ['late']);
    stop.abort();
    await aborted;
  });

  test('a project at its quota can drain its queue', async () => {
    const kv = await fresh({ quota: 2000 });
    const queue = kv.queue('q');
    await queue.add(1, { backoff: 0 });
    await kv.setText('k', 'x'.repeat(1999 - (await kv.usage()).usedBytes));
    await assert.rejects(queue.add(2), { code: 'QUOTA' });
    await assert.rejects(kv.atomic().enqueue('q', 2).commit(), { code: 'QUOTA' });
    assert.equal(await (await queue.take())[0].retry({ error: '€'.repeat(500) }), true);
    const [job, none] = await queue.take({ count: 9 });
    assert.deepEqual([job.error, none, (await kv.atomic().sum('n', 1).ack(job).commit()).ok], ['€'.repeat(33), undefined, true]);
  });

  test('invalid queue arguments have typed errors', async () => {
    const kv = await fresh();
    const queue = kv.queue('q');
    for (const options of [{ delay: -1 }, { delay: NaN }, { attempts: 0 }, { attempts: 1.5 }, { backoff: Infinity }, { id: 'é'.repeat(129) }]) {
      await assert.rejects(queue.add(1, options), RangeError);
    }
    for (const options of [{ delay: '1' }, { id: 7 }, { id: '' }, { retries: 1 }, 5]) {
      await assert.rejects(queue.add(1, options), TypeError);
    }
    for (const options of [{ count: 0 }, { count: 1001 }, { lease: 99 }, { wait: -1 }]) {
      await assert.rejects(queue.take(options), RangeError);
    }
    for (const call of [() => kv.queue(''), () => queue.process(), () => kv.atomic().ack({ id: 'a' }), () => kv.atomic().enqueue('q')]) {
      assert.throws(call, TypeError);
    }
    await assert.rejects(queue.add('x'.repeat(1 << 20)), { code: 'TOO_BIG' });
    await assert.rejects(queue.list({ state: 'failed' }).next(), TypeError);
    await assert.rejects(queue.retry(), TypeError);
    assert.deepEqual(await queue.count(), EMPTY);
  });
}
