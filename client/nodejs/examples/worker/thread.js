// What runs in a project's thread or process: its functions, each a module of its own with all globals of Node.js,
// and the project's `kv`. project.js is the other side.
'use strict';

const { AsyncLocalStorage } = require('node:async_hooks');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const path = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const { parentPort, workerData } = require('node:worker_threads');

const { connectGuest } = require('invoke-kv/guest');

// Files change their time stamps that often at least.
const STAMP_MS = 20;
const DRAIN_MS = 5000;

/** @type {{ folder: string, project: string, connection: import('invoke-kv').ConnectOptions,
 *           options: import('invoke-kv').ProjectOptions }} */
const { folder, project, connection, options } = workerData ?? { folder: process.argv[2] };

/** @type {Promise<unknown> | undefined} */
let flushed; // unlike a thread, a process loses its unsent messages when it exits

/** @type {{ postMessage(message: object): void, on(event: 'message', listener: (message: any) => void): unknown }} */
const port = parentPort ?? {
  postMessage(message) {
    flushed = new Promise((resolve) => process.send?.(message, undefined, undefined, resolve));
  },
  on: (event, listener) => process.on(event, listener),
};
process.on('disconnect', () => process.exit());

// Which function code belongs to, also in its timers and behind its awaits.
const running = new AsyncLocalStorage();
const called = new Set(); // functions, by name
let busy = 0; // calls that have not returned
let ending = false;

/** @type {WeakMap<Promise<unknown>, unknown>} */
const owners = new WeakMap(); // functions that began calls of `kv`

// An answer from the cluster comes in nobody's context: when nobody waits for it, this tells whose it was.
/** @param {import('invoke-kv').Kv} kv */
function withOwners(kv) {
  return new Proxy(kv, {
    get(target, name) {
      const value = Reflect.get(target, name);
      if (typeof value !== 'function') {
        return value;
      }
      return (/** @type {unknown[]} */ ...given) => {
        const result = value.apply(target, given);
        if (result instanceof Promise) {
          owners.set(result, running.getStore());
        }
        return result;
      };
    },
  });
}

// A store has no drain(), but its calls keep the thread's event loop running until they have ended. A function's timers
// and sockets do so too, hence the limit.
function untilLoopIsEmpty() {
  parentPort?.unref();
  return Promise.race([once(process, 'beforeExit'), sleep(DRAIN_MS, undefined, { ref: false })]);
}

// A process gets its kv from the host. A thread connects to the cluster itself.
async function connect() {
  if (parentPort === null) {
    const kv = await connectGuest(new net.Socket({ fd: 3 }));
    return { kv, close: () => kv.drain().then(kv.close) };
  }
  const opened = await require('invoke-kv').connect(connection);
  return { kv: opened.project(project, options), close: () => untilLoopIsEmpty().then(() => opened.close()) };
}

/** @type {ReturnType<typeof connect> | undefined} */
let store;

// The next call tries again when the cluster could not be reached.
function openStore() {
  store ??= connect().then(
    (opened) => {
      Object.assign(globalThis, { kv: withOwners(opened.kv) });
      return opened;
    },
    (error) => {
      store = undefined;
      throw Object.assign(error, { status: 503 });
    },
  );
  return store;
}

// --- what ends the thread ------------------------------------------------------------------------

/**
 * @param {string} what
 * @param {unknown} [owner] the function
 */
function tellEnd(what, owner = running.getStore()) {
  port.postMessage({ type: 'ends', functions: owner ? [owner] : [...called], what });
  ending = true;
}

/** @param {unknown} error */
function describe(error) {
  return `${error}\n${error instanceof Error ? error.stack : ''}`;
}

process.on('uncaughtException', (error) => {
  tellEnd(`uncaught: ${describe(error)}`);
  process.exit(1);
});
process.on('unhandledRejection', (reason, promise) => {
  tellEnd(`unhandled rejection: ${describe(reason)}`, owners.get(promise));
  process.exit(1);
});
process.on('exit', (code) => {
  if (!ending) {
    tellEnd(`process.exit(${code})`);
  }
});

// Once all calls have returned.
async function endWhenIdle() {
  if (ending && busy === 0) {
    await flushed;
    await (await store?.catch(() => undefined))?.close();
    process.exit();
  }
}

// --- function files ------------------------------------------------------------------------------

/** @type {Map<string, string>} */
const stamps = new Map(); // of the files that were loaded

/** @param {string} file */
function stampOf(file) {
  const stat = fs.statSync(file, { bigint: true, throwIfNoEntry: false });
  return stat ? `${stat.ino} ${stat.size} ${stat.mtimeNs} ${stat.ctimeNs}` : '';
}

function isEdited() {
  return [...stamps].some(([file, stamp]) => stampOf(file) !== stamp);
}

// What functions have loaded, also in the middle of a call.
function stampLoaded() {
  for (const file of Object.keys(require.cache)) {
    if (!stamps.has(file) && (file.startsWith(folder) || !file.includes('/node_modules/'))) {
      stamps.set(file, stampOf(file));
    }
  }
}

/** @param {string} name */
async function load(name) {
  const file = path.join(folder, `${name}.js`);
  if (!stamps.has(file)) {
    // Another edit right behind this one would have the same stamp.
    const age = Date.now() - fs.statSync(file).ctimeMs;
    await sleep(Math.min(Math.max(STAMP_MS - age, 0), STAMP_MS));
  }
  return require(file);
}

// --- calls ---------------------------------------------------------------------------------------

// What functions see as `res`. The first answer is the answer.
class Response {
  #id;
  #status = 200;
  /** @type {Record<string, string>} */
  #headers = {};
  answered = false;

  /** @param {number} id */
  constructor(id) {
    this.#id = id;
  }

  /** @param {number} code */
  status(code) {
    this.#status = code;
    return this;
  }

  /**
   * @param {string | Record<string, unknown>} name
   * @param {unknown} [value]
   */
  set(name, value) {
    const headers = typeof name === 'object' ? name : { [name]: value };
    for (const [header, text] of Object.entries(headers)) {
      this.#headers[header.toLowerCase()] = String(text);
    }
    return this;
  }

  /** @param {unknown} value */
  json(value) {
    this.#headers['content-type'] ??= 'application/json';
    return this.send(JSON.stringify(value));
  }

  /** @param {unknown} [body] bytes, or what becomes a text */
  send(body = '') {
    if (this.answered) {
      throw new Error('the function has already sent a response');
    }
    this.answered = true;
    stampLoaded(); // whoever has the answer may edit
    const content = body instanceof Uint8Array ? body : String(body);
    port.postMessage({ type: 'answer', id: this.#id, status: this.#status, headers: this.#headers, body: content });
    return this;
  }
}

/** @param {{ id: number, name: string, part?: string, request: object }} call */
async function run({ id, name, part, request }) {
  const response = new Response(id);
  try {
    await openStore();
    const exported = await load(name);
    const handler = part === undefined ? exported : Object.entries(exported ?? {}).find(([key]) => key === part)?.[1];
    if (typeof handler !== 'function') {
      response.status(404).json({ error: 'there is no such function' });
      return;
    }
    await handler(request, response);
  } catch (thrown) {
    const error = thrown instanceof Error ? thrown : new Error(String(thrown));
    const { status = 500, code } = /** @type {{ status?: number, code?: string }} */ (error);
    port.postMessage({ type: 'failed', id, name, what: describe(error) });
    if (!response.answered) {
      response.status(status).json({ error: error.message, code });
    }
  }
}

port.on('message', async (message) => {
  if (message.type === 'ping') {
    port.postMessage({ type: 'pong' });
  } else if (message.type === 'end') {
    ending = true;
    await endWhenIdle();
  } else if (isEdited()) {
    port.postMessage({ type: 'edited', id: message.id });
  } else {
    port.postMessage({ type: 'begun', id: message.id });
    called.add(message.name);
    busy++;
    await running.run(message.name, run, message);
    busy--;
    await endWhenIdle();
  }
});

openStore().catch(() => {}); // told by the first call
port.postMessage({ type: 'ready' });
