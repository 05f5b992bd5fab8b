// Both Socket.IO adapters with each kind of client, before and after the leader changes.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { createAdapter, createShardedAdapter } from '@socket.io/redis-adapter';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster } from 'redis';
import { Server } from 'socket.io';
import { addresses, nodes, until } from '../clients/lib/cluster.mjs';

const ready = (client) => once(client, 'ready').then(() => client);
const clients = {
  ioredis: (address) => ready(new Redis(address)),
  'ioredis Cluster': (address) => ready(new Cluster([address], { shardedSubscribers: true })),
  'node-redis': (socket) => createClient({ socket }).connect(),
  'node-redis cluster': (socket) => createCluster({ rootNodes: [{ socket }] }).connect(),
};
const admin = new Redis(addresses()[0]);

function startServers(adapter, open, key) {
  const start = async (address) =>
    new Server({ adapter: adapter(await open(address), await open(address), { key, channelPrefix: key }) });
  return Promise.all(addresses().slice(1).map(start));
}

async function exchange(servers, namespace = '/') {
  const [sender, receiver] = servers.map((server) => server.of(namespace));
  await until(async () => (await sender.adapter.serverCount()) >= 2, 'both servers to subscribe');
  assert.equal(await sender.adapter.serverCount(), 2);
  receiver.once('question', (answer) => answer(42));
  assert.deepEqual(await sender.serverSideEmitWithAck('question'), [42]);
  assert.deepEqual(await sender.fetchSockets(), []);
}

async function changeLeader() {
  const leaderPort = async () => /** @type {any[]} */ (await admin.call('CLUSTER', 'SLOTS'))[0][2][1];
  const before = await leaderPort();
  const next = nodes().findLast(({ port }) => port !== before);
  await admin.call('CLUSTER', 'TRANSFER', 0, next.id);
  await until(async () => (await leaderPort()) === next.port, 'the new leader');
}

const setups = [];
for (const adapter of [createAdapter, createShardedAdapter]) {
  for (const [name, open] of Object.entries(clients)) {
    test(`${adapter.name} with ${name}`, async () => {
      setups.push(await startServers(adapter, open, `setup${setups.length}`));
      await exchange(setups.at(-1));
    });
  }
}

test('every setup works after a leader change', async () => {
  await changeLeader();
  await Promise.all(setups.map((servers) => exchange(servers)));
});

test('400 namespaces share one connection', async () => {
  const open = async (address) => (await clients.ioredis(address)).setMaxListeners(0);
  const servers = await startServers(createAdapter, open, 'many');
  for (let number = 1; number < 400; number++) {
    servers.forEach((server) => server.of(`/${number}`));
  }
  await exchange(servers, '/400');
});
