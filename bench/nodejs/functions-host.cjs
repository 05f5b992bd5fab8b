// The host of `bench/run functions`. It serves functions-guest.cjs, which inherits its input and output.
//
//   node functions-host.cjs SETTINGS_FILE
'use strict';

const { spawn } = require('node:child_process');
const fs = require('node:fs');
const { overLines, Sandbox } = require('./functions-channels.cjs');

/** @typedef {import('node:stream').Duplex} Duplex */
/** @typedef {{ name: string, token: string }} Project */

/**
 * @typedef {object} System
 * @property {(project: Project, socket: Duplex) => unknown} serve starts a session that lasts
 * @property {(project: Project, sandbox: Sandbox) => () => unknown} invoke starts one invocation, and returns what ends it
 */

/**
 * @type {{
 *   store: string, lib: string, nodes: string[], secret: string, url: string, ca: string, projects: Project[], calls: number,
 *   isMinimal: boolean,
 * }}
 */
const settings = JSON.parse(fs.readFileSync(process.argv[2], 'utf8'));
const ca = fs.readFileSync(settings.ca);

/**
 * Answers the messages of docs/sandboxes.md that kv.get and kv.set need. Unlike serveKv(), it checks nothing.
 * @param {any} store
 * @returns {Promise<System>}
 */
async function overKeyv(store) {
  const { Keyv } = require('keyv');
  const keyv = new Keyv({ store, throwOnErrors: true });
  await keyv.get('connect');
  /** @type {(name: string, message: any, send: (reply: object) => void) => Promise<void>} */
  const answer = async (name, { type, id, words }, send) => {
    if (type !== 'command') {
      return;
    }
    const [command, key, text, , ttlMs] = words;
    const value = await (command === 'GET' ? keyv.get(`${name}:${key}`) : keyv.set(`${name}:${key}`, text, ttlMs && Number(ttlMs)));
    if (value === false) {
      throw new Error(`${command} ${key} failed in ${name}`);
    }
    send({ type: 'result', id, value: value ?? null });
  };
  return {
    serve({ name }, socket) {
      /** @type {(reply: object) => void} */
      const send = overLines(socket, (message) => answer(name, message, send));
    },
    invoke({ name }, sandbox) {
      const listener = (/** @type {object} */ message) => answer(name, message, (reply) => sandbox.postMessage(reply));
      sandbox.on('message', listener);
      return () => sandbox.off('message', listener);
    },
  };
}

/** @type {Record<string, () => Promise<System>>} */
const STORES = {
  async 'invoke-kv'() {
    const { serveKv } = require(`${settings.lib}/host.js`);
    const { connect } = require(`${settings.lib}/index.js`);
    const options = { nodes: settings.nodes, tls: { ca: settings.ca } };
    const withTokens = await connect(options);
    const platform = await connect({ ...options, user: 'platform', secret: settings.secret });
    return {
      serve: ({ name, token }, socket) => serveKv(withTokens.project(name, { token }), socket),
      invoke({ name }, sandbox) {
        const session = serveKv(platform.project(name, { create: true }), sandbox);
        return () => session.close();
      },
    };
  },
  redis() {
    const { default: KeyvRedis } = require('@keyv/redis');
    return overKeyv(new KeyvRedis({ url: settings.url, socket: { tls: true, ca } }));
  },
  postgres() {
    const { KeyvPostgres } = require('@keyv/postgres');
    // The pool must keep its connections while the other systems take their turns.
    return overKeyv(new KeyvPostgres({ uri: settings.url, ssl: { ca }, max: 50, idleTimeoutMillis: 0 }));
  },
};

/**
 * @param {System} system
 * @param {Sandbox} sandbox
 */
function runInvocations(system, sandbox) {
  /** @type {(() => unknown) | undefined} */
  let end;
  sandbox.on('next', (project) => {
    end?.();
    end = system.invoke(settings.projects[project], sandbox);
    sandbox.post({ event: 'execute' });
  });
}

void STORES[settings.store]().then((system) => {
  const { calls, isMinimal, lib, projects } = settings;
  const guest = spawn(process.execPath, [`${__dirname}/functions-guest.cjs`, JSON.stringify({ calls, isMinimal, lib, projects: projects.length })], {
    env: {},
    stdio: ['inherit', 'inherit', 'inherit', ...Array(projects.length + calls).fill('pipe')],
  });
  const sockets = /** @type {Duplex[]} */ (guest.stdio.slice(3));
  projects.forEach((project, i) => system.serve(project, sockets[i]));
  sockets.slice(projects.length).forEach((socket) => runInvocations(system, new Sandbox(socket)));
  guest.on('exit', (status) => process.exit(status ?? 1));
});
