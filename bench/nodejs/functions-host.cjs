// The host of `bench/run functions`. It serves each project on its own socket to functions-guest.cjs, which prints the result.
//
//   node functions-host.cjs SYSTEM < SETTINGS
'use strict';

const { spawn } = require('node:child_process');
const fs = require('node:fs');
const readline = require('node:readline');
const { serveKv } = require('../../client/nodejs/lib/host.js');
const { connect } = require('../../client/nodejs/lib/index.js');

/** @typedef {import('node:stream').Duplex} Duplex */
/** @typedef {{ name: string, token: string }} Project */
/** @typedef {(project: Project, socket: Duplex) => unknown} Serve */

/** @type {{ nodes: string[], url: string, ca: string, projects: Project[], load: object }} */
const settings = JSON.parse(fs.readFileSync(0, 'utf8'));
const ca = fs.readFileSync(settings.ca);

/**
 * Answers the messages of docs/sandboxes.md that kv.get and kv.set need. Unlike serveKv(), it checks nothing.
 * @param {any} store
 * @returns {Promise<Serve>}
 */
async function overKeyv(store) {
  const { Keyv } = require('keyv');
  const keyv = new Keyv({ store, throwOnErrors: true });
  const limits = { maxMessageBytes: 2 ** 25, maxCalls: 32, maxWatches: 0, maxLocks: 0 };
  await keyv.get('connect');
  return ({ name }, socket) => readline.createInterface(socket).on('line', async (line) => {
    /** @param {object} message */
    const send = (message) => socket.write(`${JSON.stringify(message)}\n`);
    const { type, id, words } = JSON.parse(line);
    if (type === 'hello') {
      send({ type: 'welcome', project: name, timeout: 5000, values: 'json', limits, seed: name });
      return;
    }
    const [command, key, text, , ttlMs] = words;
    const value = await (command === 'GET' ? keyv.get(`${name}:${key}`) : keyv.set(`${name}:${key}`, text, Number(ttlMs)));
    if (!value) {
      throw new Error(`${command} ${key} failed in ${name}`);
    }
    send({ type: 'result', id, value });
  });
}

/** @type {Record<string, () => Promise<Serve>>} */
const SYSTEMS = {
  async 'invoke-kv'() {
    const store = await connect({ nodes: settings.nodes, tls: { ca: settings.ca } });
    return ({ name, token }, socket) => serveKv(store.project(name, { token }), socket);
  },
  'Keyv on Redis'() {
    const { default: KeyvRedis } = require('@keyv/redis');
    return overKeyv(new KeyvRedis({ url: settings.url, socket: { tls: true, ca } }));
  },
  'Keyv on PostgreSQL'() {
    const { KeyvPostgres } = require('@keyv/postgres');
    return overKeyv(new KeyvPostgres({ uri: settings.url, ssl: { ca }, max: 50 }));
  },
};

void SYSTEMS[process.argv[2]]().then((serve) => {
  const { projects, load } = settings;
  const guest = spawn(process.execPath, [`${__dirname}/functions-guest.cjs`, JSON.stringify({ ...load, projects: projects.length })], {
    env: {},
    stdio: ['ignore', 'inherit', 'inherit', ...Array(projects.length).fill('pipe')],
  });
  projects.forEach((project, i) => serve(project, /** @type {Duplex} */ (guest.stdio[3 + i])));
  guest.on('exit', (status) => process.exit(status ?? 1));
});
