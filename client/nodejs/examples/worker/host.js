// A runtime worker: it serves function files of the form
//
//     module.exports = async function (req, res) { ... }
//
// over HTTP. Each project has its own thread or process, with the project's `kv` as a global. PATH
// /PROJECT/FUNCTION runs FUNCTION.js; /PROJECT/FUNCTION/NAME runs its export of that name, such as `admin`.
//
//     node host.js --nodes 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103 --functions functions --port 8080
'use strict';

const fs = require('node:fs');
const http = require('node:http');
const net = require('node:net');
const path = require('node:path');

const { connect } = require('invoke-kv');

const { failure, Project } = require('./project.js');

const BODY_MAX = 20 * 1024 * 1024;
const STOP_MS = 30000;
const NAME = /^[A-Za-z0-9_-]{1,100}$/;

/**
 * @typedef {object} HostOptions
 * @property {import('invoke-kv').ConnectOptions} connection to the cluster; each thread makes its own
 * @property {string} [isolation] 'thread' (default), or 'process': each project runs in a child process that holds no
 *   credential, and only the host connects to the cluster
 * @property {string[]} [launcher] a command that confines each process, such as ['unshare', '--net']
 * @property {string} functions the folder of function files
 * @property {(project: string) => import('invoke-kv').ProjectOptions | null} [project] such as its token;
 *   null: there is no such project
 * @property {number} [timeout] ms until a function has answered
 * @property {number} [blocked] ms that a function may keep its thread from everything else
 * @property {number} [idle] ms after which a thread without calls ends
 * @property {number} [threads] at most; beyond it idle ones end early
 * @property {import('node:worker_threads').WorkerOptions} [worker] such as resourceLimits and env
 * @property {(line: string) => void} [log]
 */

/** @param {http.IncomingMessage} request */
async function readBody(request) {
  const parts = [];
  let size = 0;
  for await (const part of request) {
    size += part.length;
    if (size > BODY_MAX) {
      throw Object.assign(new Error(`the request body exceeds the limit of ${BODY_MAX} bytes`), { status: 413 });
    }
    parts.push(part);
  }
  const text = Buffer.concat(parts).toString();
  if (!/\bjson\b/.test(request.headers['content-type'] ?? '') || text === '') {
    return text;
  }
  try {
    return JSON.parse(text);
  } catch {
    throw Object.assign(new Error('the request body is not JSON'), { status: 400 });
  }
}

class Host {
  /** @type {Map<string, Project>} */
  #projects = new Map();
  /** @type {Set<Promise<unknown>>} */
  #closing = new Set(); // the idle projects that are finishing their unawaited calls
  /** @type {Map<net.Socket, number>} */
  #connections = new Map(); // with the number of requests that are under way on each
  #options;
  #sweep;
  /** @type {Promise<import('invoke-kv').Store> | undefined} */
  #store;

  /** @param {HostOptions} options */
  constructor(options) {
    this.#options = {
      project: () => ({}), timeout: 30000, blocked: 5000, idle: 300000, threads: 100, worker: {}, log: console.error,
      isolation: 'thread', launcher: [],
      ...options,
      functions: fs.realpathSync(options.functions),
    };
    const { isolation, launcher } = this.#options;
    if (isolation !== 'process' && (isolation !== 'thread' || launcher.length > 0)) {
      throw new TypeError("isolation must be 'thread' or 'process', and a launcher needs 'process'");
    }
    this.#sweep = setInterval(() => this.#endIdle(this.#options.idle), this.#options.idle / 10).unref();
    // Longer than load balancers keep an idle connection, or they send a request into one that just ends.
    const server = { keepAliveTimeout: 75000 };
    this.server = http.createServer(server, (request, response) => this.#serve(request, response));
    this.server.on('connection', (socket) => {
      this.#connections.set(socket, 0);
      socket.on('close', () => this.#connections.delete(socket));
    });
  }

  /**
   * @param {net.Socket} socket
   * @param {number} change
   */
  #countRequests(socket, change) {
    const count = this.#connections.get(socket);
    if (count !== undefined) {
      this.#connections.set(socket, count + change);
      this.#endIfUnused(socket);
    }
  }

  // A closing host ends each connection once all of its responses are sent.
  /** @param {net.Socket} socket */
  #endIfUnused(socket) {
    if (!this.server.listening && this.#connections.get(socket) === 0) {
      socket.destroy();
    }
  }

  // The connection that all processes share. After a failure, the next request tries again.
  #connect() {
    this.#store ??= connect(this.#options.connection).catch((error) => {
      this.#store = undefined;
      throw Object.assign(error, { status: 503 });
    });
    return this.#store;
  }

  /**
   * The project's thread; null: there is none, undefined: there are too many.
   * @param {string} name
   * @param {import('invoke-kv').Store | undefined} store
   */
  #find(name, store) {
    const known = this.#projects.get(name);
    const options = known ? {} : this.#options.project(name);
    if (known || options === null) {
      return known ?? null;
    }
    if (this.#projects.size >= this.#options.threads) {
      this.#endIdle(0);
    }
    if (this.#projects.size >= this.#options.threads) {
      return undefined;
    }
    const project = new Project(name, { ...this.#options, options, kv: store?.project(name, options) });
    this.#projects.set(name, project);
    return project;
  }

  /** @param {number} idle ms without calls */
  #endIdle(idle) {
    for (const [name, project] of this.#projects) {
      if (project.isIdle && Date.now() - project.usedAt >= idle) {
        this.#projects.delete(name);
        const closed = project.close().finally(() => this.#closing.delete(closed));
        this.#closing.add(closed);
      }
    }
  }

  /** @param {http.IncomingMessage} raw */
  async #answer(raw) {
    const url = new URL(raw.url ?? '/', 'http://host');
    const [project, name, part, ...more] = url.pathname.split('/').slice(1);
    const isValid = [project, name, part ?? 'x'].every((word) => NAME.test(word)) && more.length === 0;
    if (!isValid || !fs.existsSync(path.join(this.#options.functions, `${name}.js`))) {
      return failure(404, 'there is no such function');
    }
    const request = {
      method: raw.method,
      path: url.pathname,
      baseUrl: `http://${raw.headers.host}/${project}`,
      query: Object.fromEntries(url.searchParams),
      headers: raw.headers,
      ip: raw.socket.remoteAddress,
      body: await readBody(raw),
    };
    const thread = this.#find(project, this.#options.isolation === 'process' ? await this.#connect() : undefined);
    if (!thread) {
      return thread === null ? failure(404, 'there is no such project') : failure(503, 'too many projects are in use');
    }
    return thread.call({ name, part, request });
  }

  /**
   * @param {http.IncomingMessage} request
   * @param {http.ServerResponse} response
   */
  async #serve(request, response) {
    const { socket } = request;
    this.#countRequests(socket, 1);
    response.on('close', () => this.#countRequests(socket, -1));
    const { status, headers, body } = await this.#answer(request).catch((error) =>
      failure(error.status ?? 500, error.message),
    );
    if (!this.server.listening && this.#connections.get(socket) === 1) {
      response.setHeader('connection', 'close'); // The client must not send another request into it.
    }
    try {
      response.writeHead(status, headers).end(body);
    } catch (error) {
      // A status or a header that HTTP does not have.
      response.writeHead(500).end(`${error}`);
    }
  }

  /**
   * @param {number} port
   * @returns {Promise<number>}
   */
  listen(port) {
    return new Promise((resolve, reject) => {
      this.server.once('error', reject);
      this.server.listen(port, '127.0.0.1', () => {
        const address = this.server.address();
        resolve(address !== null && typeof address === 'object' ? address.port : port);
      });
    });
  }

  /**
   * Takes no more requests; those under way have `patience` ms for their answers.
   * @param {number} [patience]
   */
  async close(patience = 0) {
    clearInterval(this.#sweep);
    setTimeout(() => this.server.closeAllConnections(), patience).unref();
    // The close() of http.Server would also destroy a connection whose response has ended but is not sent yet.
    const closed = new Promise((resolve) => net.Server.prototype.close.call(this.server, resolve));
    for (const socket of this.#connections.keys()) {
      this.#endIfUnused(socket);
    }
    await closed;
    this.server.close(); // This stops the server's timer for request timeouts.
    await Promise.all([...this.#closing, ...[...this.#projects.values()].map((project) => project.close())]);
    await (await this.#store?.catch(() => undefined))?.close();
  }
}

async function main() {
  const { values } = require('node:util').parseArgs({
    options: {
      nodes: { type: 'string', default: '127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103' },
      functions: { type: 'string', default: path.join(__dirname, 'functions') },
      port: { type: 'string', default: '8080' },
      isolation: { type: 'string', default: 'process' },
    },
  });
  const { nodes, functions, isolation } = values;
  // This program takes no credential from its environment, which is where functions find their settings.
  const host = new Host({ connection: { nodes }, functions, isolation, worker: { env: process.env } });
  process.once('SIGTERM', () => host.close(STOP_MS));
  console.log(`http://127.0.0.1:${await host.listen(Number(values.port))}/PROJECT/FUNCTION`);
}

module.exports = { Host };

if (require.main === module) {
  main().catch((error) => {
    console.error(error.message);
    process.exit(1);
  });
}
