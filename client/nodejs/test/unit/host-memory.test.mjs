// A guest cannot make its host keep an oversized field of any message.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import fs from 'node:fs';
import { test } from 'node:test';
import v8 from 'node:v8';
import vm from 'node:vm';
import { serveKv } from '../../lib/host.mjs';
import linkModule from '../../lib/memory-link.js';
import { createMemoryKv } from '../../lib/memory.mjs';

v8.setFlagsFromString('--expose-gc');
const collectGarbage = vm.runInNewContext('gc');

const SIZE = 1 << 20;
const SESSIONS = 4;
const HELLO = { type: 'hello', version: 1 };
const MESSAGES = [
  HELLO,
  { type: 'command', id: 1, words: ['GET', 'k'], timeout: 1000, linearizable: true },
  { type: 'transaction', id: 1, commands: [['GET', 'k']], timeout: 1000, linearizable: true },
  { type: 'watch', id: 1, prefix: 'k', from: 0, barrier: true },
  { type: 'watch', id: 1, prefix: 'k', lock: { key: 'k', owner: 'o' } },
  { type: 'ack', id: 1 },
  { type: 'track', id: 1, key: 'k', value: 'v' },
  { type: 'turn', id: 1, key: 'k' },
  { type: 'cancel', id: 1 },
  { type: 'timer', delay: 60000 },
  { type: 'bye' },
];
// The host has to keep a deposit whole, so the limits of the session apply instead.
const DEPOSIT = { type: 'deposit', request: { type: 'command', words: ['INCRBY', 'n', '1'] } };

const pathsOf = (value) => (typeof value === 'object' ? Object.keys(value).flatMap((name) => pathsOf(value[name]).map((path) => [name, ...path])) : [[]]);
/** @type {(value: any, path: string[], text: string) => unknown} */
const replaced = (value, [name, ...rest], text) =>
  (name === undefined ? text : Object.assign(structuredClone(value), { [name]: replaced(value[name], rest, text) }));

function startSession(kv, limits = {}) {
  const replies = [];
  const port = Object.assign(new EventEmitter(), { postMessage: ({ invokeKv }) => replies.push(JSON.parse(invokeKv)) });
  const session = serveKv(kv, port, limits);
  const send = (message, tag = 'tag') => port.emit('message', structuredClone({ invokeKv: JSON.stringify(message), session: tag }));
  return { replies, send, session };
}

function usedMemory() {
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

// The runtime itself may keep the last large string, so several sessions get one each.
async function assertNotKept(what, play) {
  const kv = createMemoryKv();
  const before = usedMemory();
  const guests = Array.from({ length: SESSIONS }, () => startSession(kv));
  guests.forEach(({ send }, i) => play(send, String(i).padEnd(SIZE, 'x')));
  await new Promise(setImmediate);
  const isKept = () => usedMemory() - before > (SESSIONS - 1) * SIZE;
  const wasKept = isKept() && isKept(); // Buffers are freed only after the collection that finds them.
  await Promise.all(guests.map(({ session }) => session.close()));
  assert.ok(!wasKept, `the host keeps ${what}`);
}

test('these tests cover every documented message of a guest', () => {
  const manual = fs.readFileSync(new URL('../../../../docs/sandboxes.md', import.meta.url), 'utf8');
  const [table] = manual.slice(manual.indexOf('| From the guest')).split('\n\n');
  assert.deepEqual(new Set([...MESSAGES, DEPOSIT].map(({ type }) => type)), new Set(table.match(/(?<=^\| `)\w+/gm)));
});

for (const message of MESSAGES) {
  test(`the host keeps no oversized field of ${JSON.stringify(message)}`, async () => {
    for (const path of [...pathsOf(message), ['unknown']]) {
      await assertNotKept(path.join('.'), (send, text) => {
        if (message !== HELLO) {
          send(HELLO);
        }
        send(replaced(message, path, text));
      });
    }
  });
}

test('deposits are limited in number and in bytes', async () => {
  for (const [padding, accepted] of /** @type {const} */ ([['', 4], ['x'.repeat(1500), 2]])) {
    const kv = createMemoryKv();
    const { send, session } = startSession(kv, { maxCalls: 4, maxMessageBytes: 4096 });
    send(HELLO);
    [1, 1, 2, 3, 4, 5].forEach((id) => send({ ...DEPOSIT, id, padding }));
    assert.deepEqual([(await session.closed).code, await kv.get('n')], ['PROTOCOL', accepted]);
  }
});

test('a deposit is checked like any other request', async (context) => {
  const { send, session } = startSession(createMemoryKv());
  const requests = context.mock.method(linkModule.MemoryLink.prototype, 'add');
  send(HELLO);
  const invalid = [undefined, null, 'text', { type: 'command', words: ['PROJECT', 'LIST'] }, { type: 'transaction', commands: [['INFO']] }];
  [...invalid, DEPOSIT.request].forEach((request, id) => send({ type: 'deposit', id, request }));
  await session.close();
  assert.equal(requests.mock.callCount(), 1);
});

test('the host keeps no oversized session tag', () => assertNotKept('the tag', (send, text) => send(HELLO, text)));

test('the key of a turn or a lock is limited in bytes', async () => {
  const { replies, send, session } = startSession(createMemoryKv());
  send(HELLO);
  const longest = 'é'.repeat(32768);
  for (const [i, key] of [longest, `${longest}x`].entries()) {
    send({ type: 'turn', id: 2 * i, key });
    send({ type: 'watch', id: 2 * i + 1, lock: { key, owner: 'o' } });
  }
  await new Promise(setImmediate);
  assert.deepEqual([0, 1, 2, 3].map((id) => replies.find((reply) => reply.id === id)).map(({ type, code }) => code ?? type),
    ['result', 'events', 'TOO_BIG', 'TOO_BIG']);
  await session.close();
});
