// The calls that release 7 lacks, against its cluster: with the addon, over HTTP, and in a guest of its host.
// The arguments are the lib folder of that release, a node's address and a node's URL.
import { createRequire } from 'node:module';
import { after, describe } from 'node:test';
import { MessageChannel } from 'node:worker_threads';
import { connect } from 'invoke-kv';
import { connectGuest } from 'invoke-kv/guest';
import { counters } from './core/counters.mjs';
import { getOrSet } from './core/get-or-set.mjs';
import { prefixes } from './core/prefixes.mjs';
import { overStore } from './core/store.mjs';

const [folder, address, url] = process.argv.slice(2);
const require = createRequire(import.meta.url);
const { serveKv } = require(`${folder}/host.js`);
const stores = await Promise.all([
  connect({ nodes: address, timeout: 60000 }),
  connect({ nodes: url, timeout: 60000 }),
  require(`${folder}/fetch.js`).connect({ nodes: url, timeout: 60000 }),
]);
const [addon, http, host] = stores.map(overStore);
const ports = [];
after(() => Promise.all([...ports, ...stores].map((open) => open.close())));

async function freshGuest(options) {
  const { port1, port2 } = new MessageChannel();
  ports.push(port1);
  serveKv(await host.fresh(options), port1);
  return connectGuest(port2);
}

for (const [name, target] of Object.entries({ addon, http, guest: { ...host, fresh: freshGuest } })) {
  describe(name, () => [counters, prefixes, getOrSet].forEach((part) => part(target)));
}
