// Each library runs as two application servers on different nodes. Their subscriptions stay open
// while the project moves to a new shard, and while that shard's leader is killed.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { createAdapter } from '@socket.io/redis-adapter';
import { RedisPubSub } from 'graphql-redis-subscriptions';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { createResumableStreamContext } from 'resumable-stream';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { kill, nodes, sleep, until } from '../clients/lib/cluster.mjs';

const HOST = '127.0.0.1';
const ioredis = ({ port }) => new Redis(port, HOST);
const nodeRedis = ({ port }) => createClient({ socket: { host: HOST, port } }).connect();
const victim = nodes()[1]; // the preferred leader of shard 1
const gateways = nodes().filter(({ id }) => id !== victim.id);
const admin = ioredis(gateways[0]);

// Each function connects a receiver, and returns the means to send to it from the other node.
async function socketIo(receive) {
  const [sender, holder] = gateways.map(
    (node) => new Server(http.createServer(), { adapter: createAdapter(ioredis(node), ioredis(node)) }),
  );
  await once(holder.httpServer.listen(0, HOST), 'listening');
  io(`http://${HOST}:${holder.httpServer.address().port}`, { transports: ['websocket'] }).on('news', receive);
  (await once(holder, 'connection'))[0].join('room');
  await until(async () => (await sender.of('/').adapter.serverCount()) === 2, 'both servers to subscribe');
  return {
    send: (text) => sender.to('room').emit('news', Buffer.from(text)),
    check: async () => assert.equal((await sender.in('room').fetchSockets()).length, 1),
  };
}

async function graphql(receive) {
  const [sender, holder] = gateways.map((node) => new RedisPubSub({ publisher: ioredis(node), subscriber: ioredis(node) }));
  await holder.subscribe('topic', ({ text }) => receive(text));
  return { send: (text) => sender.publish('topic', { text }) };
}

async function resumableStream(receive) {
  const [sender, holder] = await Promise.all(
    gateways.map(async (node) =>
      createResumableStreamContext({ waitUntil() {}, publisher: await nodeRedis(node), subscriber: await nodeRedis(node) }),
    ),
  );
  let source;
  const stream = new ReadableStream({ start: (controller) => (source = controller) });
  (await sender.createNewResumableStream('answer', () => stream)).pipeTo(new WritableStream());
  (await holder.resumeExistingStream('answer')).pipeTo(new WritableStream({ write: receive }));
  return { send: (text) => source.enqueue(text) };
}

const libraries = [];
let sent = '';

// Every library must deliver exactly what was sent before, during and after the action.
async function sendDuring(action) {
  let remaining = Infinity;
  const send = async () => {
    while (remaining-- > 0) {
      const text = `${sent.length} `;
      sent += text;
      await Promise.all([sleep(10), ...libraries.map((library) => library.send(text))]);
    }
  };
  await Promise.all([send(), action().finally(() => (remaining = 20))]);
  assert.equal(libraries.length, 3);
  for (const { name, received, check } of libraries) {
    await until(() => received.join('').length >= sent.length, `the messages of ${name}`);
    assert.equal(received.join(''), sent, name);
    await check?.();
  }
}

async function shard() {
  const info = /** @type {any[]} */ (await admin.call('PROJECT', 'INFO'));
  return info[info.indexOf('shard') + 1];
}

test('messages cross nodes', async () => {
  for (const start of [socketIo, graphql, resumableStream]) {
    const received = [];
    libraries.push({ name: start.name, received, ...(await start((text) => void received.push(text))) });
  }
  await sendDuring(() => admin.ping());
});

test('a split loses no message', () =>
  sendDuring(async () => {
    const child = await admin.call('CLUSTER', 'ISOLATE', 'default');
    await until(async () => (await shard()) === child, 'the project to move');
  }));

test('a leader kill loses no message', () =>
  sendDuring(async () => {
    const leads = async () => /** @type {any[]} */ (await admin.call('CLUSTER', 'SLOTS'))[0]?.[2][1] === victim.port;
    await until(leads, 'the preferred node to lead the new shard', 120000);
    kill(victim);
    await admin.set('after', 'failover');
  }));
