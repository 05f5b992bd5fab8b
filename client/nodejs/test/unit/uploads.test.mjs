// Large requests over HTTP take turns, unless that could be what delays them. Time is simulated.
import { advance } from '../lib/simulated-time.mjs';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createStore } from '../../lib/fetch.mjs';

const VALUE = 'x'.repeat(50000);

// The bodies in flight share the link equally. A project whose name starts with "stuck" gets no answer.
function network(context, bytesPerMs, roundTripMs = 0) {
  const flows = new Set();
  const arrived = [];
  const step = () => {
    const share = 10 * bytesPerMs / flows.size;
    flows.forEach((flow) => (flow.left -= share) <= 0 && flows.delete(flow) && flow.arrive());
    timer = setTimeout(step, 10);
  };
  let timer = setTimeout(step, 10);
  const fetch = (_, { body, headers, signal }) => new Promise((resolve, reject) => {
    const project = headers.Authorization.slice('Bearer '.length);
    signal.addEventListener('abort', reject);
    flows.add({
      left: body.length,
      arrive: () => arrived.push(project) && !project.startsWith('stuck') && setTimeout(() => resolve(new Response('+OK\r\n')), roundTripMs),
    });
  });
  const store = createStore({ nodes: ['http://a.invalid'], timeout: 40000, exactlyOnce: false, fetch: /** @type {any} */ (fetch) });
  context.after(() => store.close().finally(() => clearTimeout(timer)));
  const began = Date.now();
  const upload = (project, value = VALUE, options = {}) =>
    store.project(project).set('key', value, null, options).then(() => Date.now() - began, (error) => error);
  return { arrived, upload, uploads: (prefix, length) => Promise.all(Array.from({ length }, (_, i) => upload(prefix + i))) };
}

test('uploads at 20 Mbit/s finish one after another', async (context) => {
  const times = network(context, 2500).uploads('p', 200);
  await advance(5000);
  (await times).forEach((ms, i) => assert.ok(ms <= 22 * i + 1000, `upload ${i} took ${ms} ms`));
});

test('a fast link with a long round trip is soon used fully', async (context) => {
  const times = network(context, 1e6, 300).uploads('p', 600);
  await advance(2500);
  assert.ok(Math.max(...await times) <= 7 * 320);
});

test('projects that get no answer delay a large upload only briefly, and a small one not at all', async (context) => {
  const { upload, uploads } = network(context, 1e6);
  void uploads('stuck', 300);
  const times = Promise.all([upload('small', 'x'), upload('large')]);
  await advance(600);
  const [small, large] = await times;
  assert.ok(small <= 20 && large <= 580, `${small} and ${large} ms`);
});

test('an upload that is aborted while it waits is never sent', async (context) => {
  const { arrived, upload, uploads } = network(context, 2500);
  const abort = new AbortController();
  const all = Promise.all([uploads('p', 40), upload('aborted', VALUE, { signal: abort.signal })]);
  await advance(50);
  abort.abort('stop');
  await advance(1500);
  assert.deepEqual([(await all)[1], arrived.length], ['stop', 40]);
});
