// The messages and the timeouts of a guest's requests. The test plays the host, and time is simulated.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { mock, test } from 'node:test';
import '../lib/simulated-time.mjs';

const { connectGuest } = await import('../../lib/guest.mjs');

const GRACE_MS = 5000;
const WELCOME = { type: 'welcome', project: 'p', timeout: 1000, values: 'json', limits: { maxCalls: 3, maxMessageBytes: 2 ** 20 } };
const settle = () => new Promise(setImmediate);

async function start(context) {
  /** @type {any[]} */
  const requests = [];
  const port = Object.assign(new EventEmitter(), { postMessage: ({ invokeKv }) => requests.push(JSON.parse(invokeKv)) });
  const reply = (message) => port.emit('message', { invokeKv: JSON.stringify(message) });
  const connected = connectGuest(port);
  reply(WELCOME);
  const guest = await connected;
  context.after(() => guest.close());
  requests.length = 0;
  return { guest, reply, requests };
}

// Returns an object that gets each call's result or error code, and the time at which it arrived.
function record(calls) {
  const started = Date.now();
  const outcomes = {};
  for (const [name, call] of Object.entries(calls)) {
    void call.catch(({ code }) => code).then((outcome) => (outcomes[name] = [outcome, Date.now() - started]));
  }
  return outcomes;
}

async function advance(ms) {
  for (let left = ms; left > 0; left -= 100) {
    await settle();
    mock.timers.tick(100);
  }
  await settle();
}

test('each call to a silent host fails at its own time', async (context) => {
  const { guest } = await start(context);
  const outcomes = record({
    long: guest.get('a', { timeout: 9000 }),
    short: guest.set('a', 1, null, { timeout: 200 }),
    usual: guest.get('a'),
    queued: guest.set('a', 1, null, { timeout: 300 }),
    drain: guest.drain(),
  });
  await advance(9000 + GRACE_MS);
  assert.deepEqual(outcomes, {
    queued: ['TIMEOUT', 300],
    short: ['UNKNOWN_OUTCOME', 200 + GRACE_MS],
    usual: ['TIMEOUT', 1000 + GRACE_MS],
    long: ['TIMEOUT', 9000 + GRACE_MS],
    drain: [0, 9000 + GRACE_MS],
  });
  assert.equal(await guest.drain(), 0);
});

test('the deadline of a finished call does not affect the next one', async (context) => {
  const { guest, reply, requests } = await start(context);
  const first = guest.get('a');
  reply({ type: 'result', id: requests[0].id, value: '1' });
  assert.equal(await first, 1);
  await advance(900);
  const outcomes = record({ second: guest.get('a') });
  await advance(1000 + GRACE_MS);
  assert.deepEqual(outcomes, { second: ['TIMEOUT', 1000 + GRACE_MS] });
});

test('a queued call is sent with the rest of its time, and a late reply makes room', async (context) => {
  const { guest, reply, requests } = await start(context);
  const outcomes = record({ a: guest.get('a'), b: guest.get('b'), c: guest.get('c'), d: guest.set('d', 1, null, { timeout: 8000 }) });
  await advance(7000);
  assert.equal(requests.length, 3);
  reply({ type: 'result', id: requests[0].id, value: '1' });
  assert.deepEqual([requests[3].words, requests[3].timeout], [['SET', 'd', '1'], 1000]);
  await advance(1000 + GRACE_MS);
  assert.deepEqual([outcomes.a, outcomes.d], [['TIMEOUT', 1000 + GRACE_MS], ['UNKNOWN_OUTCOME', 8000 + GRACE_MS]]);
});

test('drain() does not count a call whose last request ends after the time limit or with the session', async (context) => {
  for (const isClosed of [false, true]) {
    const { guest, reply, requests } = await start(context);
    const outcomes = record({ add: guest.queue('jobs').add(1, { timeout: 60000 }) });
    await settle();
    const drains = Promise.all(Array.from({ length: isClosed ? 20000 : 1 }, () => guest.drain()));
    if (isClosed) {
      guest.close();
    } else {
      await advance(40000);
      reply({ type: 'error', id: requests[0].id, code: 'QUOTA', message: 'full' });
    }
    assert.deepEqual(new Set(await drains), new Set([0]));
    await settle();
    assert.equal(outcomes.add[0], isClosed ? 'UNKNOWN_OUTCOME' : 'QUOTA');
  }
});

test('text and its bytes make the same message, and keys are limited in bytes', async (context) => {
  const { guest, reply, requests } = await start(context);
  const base64 = (text) => ({ base64: Buffer.from(text).toString('base64') });
  const plain = ['', 'a"\\\t\n\r', 'é😀', 'x'.repeat(65536)];
  for (const text of [...plain, '\0', '\x7f', '\x85', '\ufffd', 'x'.repeat(65537), 'é'.repeat(32769)]) {
    const calls = [guest.setText('k', text), guest.setBytes('k', Buffer.from(text))];
    for (const { id, words } of requests.splice(0)) {
      assert.deepEqual(words, ['SET', 'k', plain.includes(text) ? text : base64(text)]);
      reply({ type: 'result', id, value: true });
    }
    await Promise.all(calls);
  }
  for (const key of ['x'.repeat(65537), 'é'.repeat(32769)]) {
    await assert.rejects(guest.get(key), { code: 'TOO_BIG' });
  }
});

test('only a pending call keeps the process running, also with frozen intrinsics', () => {
  const program = `
    const port = new (require('node:events'))();
    const reply = (message) => setImmediate(() => port.emit('message', { invokeKv: JSON.stringify(message) }));
    port.postMessage = ({ invokeKv }) => {
      const { type, id, words } = JSON.parse(invokeKv);
      if (type === 'hello') reply(${JSON.stringify({ ...WELCOME, timeout: 86400000 })});
      if (words?.[1] === 'prompt') reply({ type: 'result', id, value: '1' });
      if (words?.[1] === 'late') setTimeout(reply, 50, { type: 'result', id, value: '2' }).unref();
    };
    const { connectGuest } = require('./guest.js');
    Object.freeze(Error);
    connectGuest(port).then(async (kv) => {
      console.log(await kv.get('prompt'), await kv.get('late'));
      process.on('exit', () => kv.close());
    });`;
  const options = { cwd: new URL('../../lib', import.meta.url), timeout: 60000 };
  const { status, stdout, stderr } = spawnSync(process.execPath, ['-e', program], { ...options, encoding: 'utf8' });
  assert.deepEqual([status, stdout], [0, '1 2\n'], stderr);
});
