// The timing and the requests of queue workers, in simulated time.
import { advance } from '../lib/simulated-time.mjs';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryLink } from '../../lib/memory-link.js';
import memory from '../../lib/memory.js';
import { AsyncFunction, examplesOf } from '../lib/examples.mjs';

const { createMemoryKv } = /** @type {any} */ (memory);

// Returns a function that lists the commands since its last call.
function recordCommands(context) {
  const { mock } = context.mock.method(MemoryLink.prototype, 'takeRequest');
  return () => {
    const names = mock.calls.map(({ result }) => String(result.commands[0][0]));
    mock.resetCalls();
    return names;
  };
}

test('claims and acknowledgements are batched, and an idle worker only reads', async (context) => {
  const queue = createMemoryKv().queue('q');
  await Promise.all(Array.from({ length: 500 }, (_, i) => queue.add(i)));
  const commands = recordCommands(context);
  const worker = queue.process(async () => {}, { concurrency: 50 });
  await advance(0);
  const names = commands();
  assert.deepEqual(['QTAKE', 'QACK'].map((name) => names.filter((each) => each === name).length), [11, 10]);
  await advance(3000);
  assert.deepEqual(commands(), ['QINFO', 'QINFO', 'QINFO']);
  await worker.close();
});

test('a lease is renewed until its job is canceled', async () => {
  const queue = createMemoryKv().queue('q');
  const id = await queue.add(1);
  const worker = queue.process(({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)), { lease: 300 });
  await advance(2000);
  const { state, attempt } = await queue.get(id);
  assert.deepEqual([state, attempt, await queue.cancel(id)], ['active', 1, true]);
  await advance(100);
  await worker.close();
});

test('advance() starts delayed jobs, and ends leases and waits', async () => {
  const kv = createMemoryKv();
  const jobs = [];
  await kv.queue('q').add(1, { delay: 60000 });
  const worker = kv.queue('q').process((job) => jobs.push(job) === 1 && new Promise((resolve) => (job.signal.onabort = resolve)));
  const waiting = kv.queue('other').take({ wait: 70000 });
  for (const [ms, started] of [[59999, 0], [1, 1], [29999, 1], [1, 2]]) {
    kv.advance(ms);
    await advance(0);
    assert.equal(jobs.length, started);
  }
  assert.deepEqual(await waiting, []);
  await worker.close();
});

test('a worker reports errors, continues, and polls if it cannot watch', async (context) => {
  context.mock.method(MemoryLink.prototype, 'openWatch', () => -3);
  const kv = createMemoryKv();
  const seen = [];
  await kv.set('kv:queue:q', 1);
  const worker = kv.queue('q').process(({ data }) => seen.push(data), { onError: ({ code }) => seen.push(code) });
  await kv.clear();
  await advance(600);
  await kv.queue('q').add('job');
  await advance(100);
  assert.deepEqual(seen, ['WRONG_TYPE', 'job']);
  await worker.close();
});

test('the examples of the manual run', async () => {
  const kv = createMemoryKv();
  const sent = [];
  for (const code of examplesOf('../../../docs/queues.md').filter((text) => text.includes('await '))) {
    await new AsyncFunction('kv', 'to', 'order', 'send', code)(kv, 'ada', {}, (data) => sent.push(data));
    kv.advance(60000);
  }
  assert.deepEqual([await kv.get('sent'), sent, await kv.has('kv:queue:emails')], [1, [{ to: 'ada' }], false]);
});
