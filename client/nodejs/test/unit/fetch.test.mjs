// The transport over HTTP with invalid options and with responses that no healthy node sends.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventParser } from '../../lib/fetch-watch.js';
import { connect, createStore } from '../../lib/fetch.mjs';
import { parseReplies } from '../../lib/resp.js';

const nodes = ['http://a.invalid', 'http://b.invalid/kv/'];
const storeWith = (respond, options) => createStore({ nodes, timeout: 60000, fetch: async (url, init) => respond(url, init), ...options });
const silence = ({ signal }) => new Promise((_, reject) => signal.addEventListener('abort', reject));
const failWith = (code) => Promise.reject(new TypeError('fetch failed', { cause: { code, message: code } }));

test('invalid options are named, and secrets are not', async () => {
  for (const bad of [[], 'kv1:7301', 'http://u:hidden@a.invalid', 'http://a.invalid/?hidden', [7], { nodes, user: 'admin', secret: 'hidden\n' }, { nodes, tls: true }]) {
    assert.throws(() => createStore(/** @type {any} */ (bad)), (error) => error instanceof TypeError && !error.message.includes('hidden'));
  }
  await assert.rejects(connect({ nodes, stallTimeout: 1 }), { code: 'INVALID', message: /stallTimeout must be from 100 / });
  assert.throws(() => createStore(nodes).project('a\n'), { code: 'INVALID' });
});

test('a wrong server fails a call without waiting for its deadline', async () => {
  for (const [status, code] of /** @type {const} */ ([[200, 'PROTOCOL'], [302, 'PROTOCOL'], [404, 'PROTOCOL'], [401, 'AUTH'], [413, 'TOO_BIG']])) {
    const kv = storeWith(() => new Response('<html>', { status }), { timeout: 86400000 }).project('p');
    await assert.rejects(kv.set('a', 1), { code, outcome: 'not-done' });
  }
  await assert.rejects(storeWith(() => failWith('CERT_HAS_EXPIRED'), { timeout: 86400000 }).ping(), { code: 'TLS' });
});

test('only a refused connection proves that a write was not sent', async () => {
  const write = (code, exactlyOnce) => storeWith(() => failWith(code), { exactlyOnce, timeout: 50 }).project('p').set('a', 1);
  await assert.rejects(write('ECONNREFUSED', false), { code: 'UNREACHABLE', outcome: 'not-done' });
  await assert.rejects(write('ECONNRESET', false), { code: 'UNKNOWN_OUTCOME' });
  await assert.rejects(write('ECONNRESET', true), { code: 'UNREACHABLE', outcome: 'not-done' }); // it never got a session
});

test('a call with a short timeout makes the store leave a silent node', async () => {
  const store = storeWith((url, init) => (url === 'http://b.invalid/kv/pipeline' ? new Response('+PONG\r\n') : silence(init)), { stallTimeout: 3600000 });
  await assert.rejects(store.ping({ timeout: 5 }), { code: 'TIMEOUT' });
  await store.ping();
});

test('uploads that share a slow link get more time than one alone', async () => {
  let requests = 0;
  const store = storeWith(async (_, { body, signal }) => {
    requests += body.includes('"SET"') ? 1 : 0;
    await sleep(body.includes('"SET"') ? 300 : 0, undefined, { signal });
    return new Response('+OK\r\n');
  }, { stallTimeout: 100 });
  await Promise.all(Array.from({ length: 100 }, (_, i) => store.project(`p${i}`).set('a', 'x'.repeat(50000))));
  assert.equal(requests, 100);
});

test('the first write after a suspension does not use a session that may have expired', async (context) => {
  let sessions = 0;
  const kv = storeWith((_, { body }) => new Response(body.includes('OPEN') ? `$1\r\n${++sessions}\r\n` : `:${JSON.parse(body)[0][1]}\r\n`)).project('p');
  assert.deepEqual([await kv.incr('n'), await kv.incr('n')], [1, 1]);
  const later = Date.now() + 600000;
  context.mock.method(Date, 'now', () => later);
  assert.deepEqual([await kv.incr('n'), await kv.incr('n')], [2, 2]);
});

test('the store reports nodes that start and stop responding', async () => {
  let requests = 0;
  const events = [];
  const store = storeWith(() => (++requests === 2 ? failWith('ECONNRESET') : new Response('+PONG\r\n')));
  const removed = () => events.push('removed');
  store.on('connect', removed).off('connect', removed).once('connect', () => events.push('first'));
  store.on('connect', ({ node }) => events.push(`+${node}`)).on('disconnect', ({ node }) => events.push(`-${node}`));
  await store.ping();
  await store.ping();
  assert.deepEqual(events, ['first', '+http://a.invalid', '-http://a.invalid', '+http://b.invalid/kv']);
});

test('control characters do not inflate a request', async () => {
  const size = await storeWith((_, { body }) => new Response(`:${body.length}\r\n`)).command(['ECHO', '\0'.repeat(3000)]);
  assert.ok(size < 4100, `${size} bytes`);
});

test('concurrent calls share a request, within maxRequests', async () => {
  const kv = storeWith(() => new Response(':1\r\n:0\r\n'), { maxRequests: 2 }).project('p');
  assert.deepEqual(await Promise.all([kv.has('a'), kv.has('b'), kv.has('c').catch(({ code }) => code)]), [true, false, 'BUSY']);
});

test('a watch reports a gap after every node has lost its history', async () => {
  const asked = [];
  const watch = storeWith((url) => {
    asked.push(new URL(url).host);
    return url.includes('from=5')
      ? new Response('{"error":{"code":"GONE","message":"8"}}', { status: 410 })
      : new Response('id: 9\nevent: progress\ndata: {}\n\n');
  }).project('p').watch('', { from: 5 });
  assert.deepEqual([(await watch.next()).value, asked], [{ type: 'gap', index: 5 }, ['a.invalid', 'b.invalid']]);
  assert.deepEqual((await watch.next()).value, { type: 'ready', index: 9 });
  watch.close();
});

const REPLIES = Buffer.from('*4\r\n$2\r\n\r\n\r\n$-1\r\n-ERR no\r\n*1\r\n:-9223372036854775808\r\n+OK\r\n');
const EVENTS = Buffer.from(':\n\nid: 3\nevent: set\ndata: {"key":"漢\u2028"}\n\nid: 4\nevent: del\ndata: {"key_base64":"/w=="}\n\n');

test('the parsers handle input that is cut at any byte', () => {
  assert.deepEqual(parseReplies(REPLIES, 2), [[Buffer.from('\r\n'), null, { error: 'ERR no' }, [-(2n ** 63n)]], 'OK']);
  REPLIES.forEach((_, i) => assert.throws(() => parseReplies(REPLIES.subarray(0, i), 2), { code: 'PROTOCOL' }));
  assert.throws(() => parseReplies(Buffer.from('*1\r\n'.repeat(100000)), 1), { code: 'PROTOCOL' });
  const events = [];
  const feed = eventParser((kind, index, { key }) => events.push([kind, index, key]));
  EVENTS.forEach((byte) => feed(Uint8Array.of(byte)));
  assert.deepEqual(events, [['set', 3, '漢\u2028'], ['del', 4, '\ufffd']]);
  assert.throws(() => feed(new Uint8Array(1 << 20)), { code: 'PROTOCOL' });
});

test('the parsers refuse mutated input only with PROTOCOL', () => {
  let state = (Number(process.env.IKV_TEST_SEED ?? 0) % 2147483646) + 1;
  const random = (limit) => (state = (state * 48271) % 2147483647) % limit;
  const mutate = (sample) => Buffer.from([...sample].flatMap((byte) => [[], [random(256)], [byte, sample[random(sample.length)]]][random(90)] ?? [byte]));
  for (let i = 0; i < 4000; i++) {
    const input = mutate(i % 2 ? REPLIES : EVENTS);
    try {
      (i % 2 ? parseReplies : eventParser(() => {}))(input, 2);
    } catch (error) {
      assert.equal(/** @type {any} */ (error).code, 'PROTOCOL', input.toString('hex'));
    }
  }
});

test('requests opt out of caches, and no two are equal', async (context) => {
  const requests = [];
  const ping = () => storeWith((_, init) => requests.push(init) && new Response('+PONG\r\n')).ping();
  await ping();
  const { Request } = globalThis;
  context.after(() => Object.assign(globalThis, { Request }));
  Object.assign(globalThis, { Request: function rejectCacheOption() { throw new Error('not implemented'); } });
  await ping();
  assert.deepEqual(requests.map(({ cache, next }) => [cache, next]), [['no-store', undefined], [undefined, { revalidate: 0 }]]);
  assert.notDeepEqual(requests[0].headers, requests[1].headers);
});

test('the error that stops prerendering reaches the caller unchanged', async () => {
  const thrown = Object.assign(new Error('dynamic route'), { digest: 'DYNAMIC_SERVER_USAGE' });
  const kv = storeWith(() => Promise.reject(thrown)).project('p');
  await assert.rejects(kv.get('a'), (error) => error === thrown);
  await assert.rejects(kv.incr('a'), (error) => error === thrown);
  await assert.rejects(kv.watch().next(), { code: 'INVALID' });
});

test('a project that fills the limits of the store leaves room for the others', async () => {
  for (const limit of [{ maxRequests: 8 }, { maxBytes: 65536 }]) {
    const store = storeWith((_, init) => (init.body.includes('quiet') ? new Response(':1\r\n') : silence(init)), limit);
    const flood = Array.from({ length: 5000 }, () => store.project('busy').has('a').catch(({ code }) => code));
    assert.equal(await flood.at(-1), 'BUSY');
    assert.equal(await store.project('quiet').has('quiet'), true);
    await store.close();
  }
});

test('the timeouts of one project do not lead the others to a node that has failed', async () => {
  const asked = [];
  const store = storeWith((url, init) => {
    asked.push(new URL(url).host);
    if (init.body.includes('slow')) {
      return silence(init);
    }
    return url.includes('a.invalid') ? failWith('ECONNREFUSED') : new Response(':1\r\n');
  });
  const quiet = store.project('quiet');
  await quiet.has('a');
  await assert.rejects(store.project('slow').has('slow', { timeout: 5 }), { code: 'TIMEOUT' });
  await quiet.has('a');
  assert.deepEqual(asked, ['a.invalid', 'b.invalid', 'b.invalid', 'b.invalid']);
});
