// Reads through node-redis's cache on each port of the command line, until its input ends.
// Each input line is a JSON array of keys. The answer lists the cache hits of each client.
import { createInterface } from 'node:readline';
import { setImmediate } from 'node:timers/promises';
import { createClient } from 'redis';

const clients = process.argv.slice(2).map((port) => createClient({
  socket: { host: '127.0.0.1', port: Number(port), reconnectStrategy: () => 100 },
  RESP: 3,
  clientSideCache: { maxEntries: 1000 },
  disableOfflineQueue: true,
}).on('error', () => {}));
await Promise.all(clients.map((client) => client.connect()));

// A miss goes on in the background and fills the cache, so it races with the next writes.
const cached = (client, key) => Promise.race([client.get(key).catch(() => {}), setImmediate()]);

for await (const line of createInterface({ input: process.stdin })) {
  const keys = JSON.parse(line);
  const caches = await Promise.all(clients.map(async (client) => Object.fromEntries(
    await Promise.all(keys.map(async (key) => [key, await cached(client, key)])))));
  console.log(JSON.stringify(caches));
}
process.exit(0);
