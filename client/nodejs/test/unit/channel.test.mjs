// A host's limits and checks, and the end of a session. The host serves an in-memory kv.
import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { MessageChannel } from 'node:worker_threads';
import { connectGuest } from '../../lib/guest.mjs';
import { serveKv } from '../../lib/host.mjs';
import { createMemoryKv } from '../../lib/memory.mjs';

const PATIENT = { timeout: 600000 };
const lineOf = (message) => `${typeof message === 'string' ? message : JSON.stringify(message)}\n`;

// The test plays the guest, line by line.
function rawGuest(limits = {}, isReading = true) {
  const kv = createMemoryKv();
  const replies = [];
  const stream = new Duplex({ read() {}, write: (line, _, done) => replies.push(JSON.parse(line)) && isReading && done() });
  const session = serveKv(kv, stream, limits);
  stream.push(lineOf({ type: 'hello', version: 1 }));
  const send = async (...messages) => {
    stream.push(messages.map(lineOf).join(''));
    await settle();
    return replies.splice(0).filter(({ type }) => type !== 'welcome');
  };
  return { kv, send, session, stream };
}

async function pair(context, limits = {}) {
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  const kv = createMemoryKv();
  const session = serveKv(kv, port1, limits);
  return { kv, session, guest: await connectGuest(port2, PATIENT) };
}

test('a guest cannot run administrative commands or name another project', async () => {
  const { send } = rawGuest();
  for (const line of [
    'PROJECT USE other', 'project info other', 'PROJECT USAGE other', 'PROJECT LIST', 'PROJECT DELETE other', 'AUTH other x', 'CLUSTER MEMBERS',
    'INFO', 'CLIENT LIST', 'CONFIG GET *', 'SLOWLOG GET', 'ONCE OPEN', 'MULTI', 'GET\0 a', 'WATCHVER a 1 b 2',
    'XGROUP', 'XGROUP HELP', 'XGROUP|CREATE s g 0', 'XINFO DESTROY s g',
  ]) {
    const words = line.split(' ');
    const replies = await send({ type: 'command', id: 1, words }, { type: 'transaction', id: 2, commands: [['SET', 'a', '1'], words] });
    assert.deepEqual(replies.map(({ code }) => code), ['PERMISSION', 'PERMISSION'], line);
  }
  assert.deepEqual(await send({ type: 'command', id: 1, words: ['dbsize'] }), [{ type: 'result', id: 1, value: 0 }]);
});

test('the host enforces its limits', async () => {
  const { send } = rawGuest({ maxCalls: 2, maxWatches: 2, maxLocks: 2, maxMessageBytes: 4096 });
  const refused = async (request, ids) =>
    (await send(...ids.map((id) => ({ ...request, id })))).filter(({ code }) => code === 'BUSY').map(({ id }) => id);
  assert.deepEqual(await refused({ type: 'command', words: ['GET', 'a'] }, [1, 2, 3]), [3]);
  assert.deepEqual(await refused({ type: 'command', words: ['GET', 'a'.repeat(3000)] }, [1, 2]), [2]);
  assert.deepEqual(await refused({ type: 'watch' }, [1, 2, 3]), [3]);
  assert.deepEqual(await refused({ type: 'track', key: 'a', value: 'b' }, [4, 5, 6]), [6]);
  await send({ type: 'cancel', id: 1 });
  assert.deepEqual(await refused({ type: 'watch' }, [7]), []);
});

test('protocol violations end the session', async () => {
  const request = { type: 'command', id: 1, words: ['GET', 'a'] };
  for (const messages of [['{'], ['null'], [{ type: 'command' }], [request, request], [{ ...request, more: Array(200001).fill(0) }]]) {
    const { send, session } = rawGuest();
    assert.deepEqual((await send(...messages)).map(({ type }) => type), ['bye']);
    assert.equal((await session.closed).code, 'PROTOCOL');
  }
  const endless = rawGuest({ maxMessageBytes: 4096 });
  endless.stream.push('x'.repeat(4097));
  assert.equal((await endless.session.closed).code, 'TOO_BIG');
  const deaf = rawGuest({}, false);
  await deaf.send(...Array.from({ length: 500 }, (_, id) => ({ ...request, id })));
  assert.equal((await deaf.session.closed).message, 'the sandbox has left too many replies unread');
});

test('an ID stays in use after later requests, until its own request ends', async () => {
  for (const holder of [{ type: 'watch' }, { type: 'track', key: 'a', value: 'b' }, { type: 'turn', key: 'a' }]) {
    const { send, session } = rawGuest();
    const request = { type: 'command', words: ['GET', 'a'] };
    await send({ ...holder, id: -5 }, { ...request, id: 7 });
    assert.deepEqual(await send({ ...request, id: 7 }), [{ type: 'result', id: 7, value: null }]);
    await send({ ...request, id: -5 });
    assert.equal((await session.closed).code, 'PROTOCOL');
  }
});

test('random requests in random fragments each get one reply', async () => {
  let seed = 1;
  const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
  const atoms = [null, true, -1, 0.5, 1e300, '', 'GET', 'SET', 'ü\n"\\', '\ud800', {}, { base64: '/w==' }, { base64: 1 }, { integer: 'x' }];
  const any = (depth) => (depth > 0 && below(4) > 0 ? Array.from({ length: below(4) }, () => any(depth - 1)) : atoms[below(atoms.length)]);
  const { send, stream } = rawGuest();
  const types = new Set();
  for (let id = 0; id < 1000; id++) {
    const request = { type: ['command', 'transaction', 'watch', 'track', 'other'][below(5)], id, words: ['MGET', any(0)], commands: any(2), key: 'a', value: 'b' };
    request[['words', 'timeout', 'prefix', 'from', 'key', 'value', 'linearizable'][below(7)]] = any(below(2));
    const line = Buffer.from(lineOf(request));
    const cut = below(line.length);
    stream.push(line.subarray(0, cut));
    stream.push(line.subarray(cut));
    const replies = await send();
    assert.deepEqual(replies.map((reply) => reply.id), [id], String(line));
    types.add(replies[0].type);
    await send({ type: 'cancel', id });
  }
  assert.deepEqual([...types].sort(), ['error', 'events', 'result']);
});

test('events that the guest does not acknowledge turn into a gap', async () => {
  const { kv, send } = rawGuest({ maxMessageBytes: 4096 });
  await send({ type: 'watch', id: 1 });
  await kv.setMany(Object.fromEntries(Array.from({ length: 200 }, (_, i) => [`key:${i}`, i])));
  assert.deepEqual(await send(), []);
  const [batch] = await send({ type: 'ack', id: 1 });
  assert.equal(batch.events[0].type, 'gap');
  assert.ok(JSON.stringify(batch).length <= 4096);
});

test('the host releases only locks that the guest still holds', async () => {
  const { kv, send, session } = rawGuest();
  await kv.setText('lost', 'theirs');
  const tracks = ['held', 'lost'].map((key, id) => ({ type: 'track', id, key, value: 'mine' }));
  await send(...tracks, { type: 'command', id: 2, words: ['SET', 'held', 'mine'] }, { type: 'bye' });
  await session.closed;
  assert.deepEqual(await kv.getManyText(['held', 'lost']), [null, 'theirs']);
});

test('a guest queues calls beyond the limits and survives oversized values', async (context) => {
  const { guest, kv } = await pair(context, { maxCalls: 2, maxMessageBytes: 4096 });
  const controller = new AbortController();
  const calls = Array.from({ length: 50 }, () => guest.incr('n', 1, PATIENT));
  const aborted = guest.incr('n', 1, { signal: controller.signal });
  controller.abort();
  await assert.rejects(aborted, { name: 'AbortError' });
  await Promise.all([...calls, ...['a', 'b'].map((key) => guest.set(key, 'x'.repeat(3000), null, PATIENT))]);
  await assert.rejects(guest.set('a', 'x'.repeat(5000)), { code: 'TOO_BIG', outcome: 'not-done' });
  await assert.rejects(guest.getMany(['a', 'b'], PATIENT), { code: 'TOO_BIG', outcome: 'not-done' });
  assert.deepEqual([await guest.get('n', PATIENT), await kv.get('n')], [50, 50]);
});

test('the end of a session fails calls with their true outcome, and ends watches and locks', async (context) => {
  const { guest, kv, session } = await pair(context, { maxCalls: 2 });
  const lock = await guest.lock('job', PATIENT);
  const pending = [guest.get('a'), guest.set('a', 1), guest.set('queued', 1, null, PATIENT), guest.watch().next()];
  const codes = Promise.all(pending.map((call) => call.catch(({ code }) => code)));
  await session.close();
  assert.deepEqual(await codes, ['CLOSED', 'UNKNOWN_OUTCOME', 'CLOSED', 'CLOSED']);
  assert.deepEqual([lock.signal.reason.code, await kv.has('job')], ['LOCK_LOST', false]);
  await assert.rejects(guest.get('a'), { code: 'CLOSED' });
});

test('a missing host and wrong arguments are reported', async () => {
  const { port1 } = new MessageChannel();
  await assert.rejects(connectGuest(port1, { timeout: 1 }), { code: 'TIMEOUT' });
  await assert.rejects(connectGuest(/** @type {any} */ ({})), TypeError);
  assert.throws(() => serveKv(/** @type {any} */ ({}), port1), TypeError);
  assert.throws(() => serveKv(createMemoryKv(), port1, { maxCalls: 0 }), RangeError);
});
