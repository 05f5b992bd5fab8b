// A project's thread, as the host sees it: takes calls, and starts again after what its functions did to
// it. thread.js runs in it.
'use strict';

const path = require('node:path');
const { Worker: Thread } = require('node:worker_threads');

const { placesOf, watchOver } = require('./blocked.js');
const { Sandbox } = require('./sandbox.js');

const DRAIN_MS = 5000;

/**
 * @typedef {import('node:events').EventEmitter & { postMessage(message: object): void, terminate(): Promise<unknown> }} Worker
 *   a thread or a Sandbox
 * @typedef {{ status: number, headers?: Record<string, string>, body: string | Uint8Array }} Answer
 * @typedef {{ name: string, part?: string, request: object }} Call
 * @typedef {{ call: Call, worker?: Worker, begun: boolean, resolve: (answer: Answer) => void,
 *             timer: NodeJS.Timeout }} Waiting
 * @typedef {object} Settings
 * @property {string} functions the folder
 * @property {import('invoke-kv').ConnectOptions} connection
 * @property {import('invoke-kv').ProjectOptions} options of the project
 * @property {import('invoke-kv').Kv} [kv] if given, the project runs in a process that is served this kv
 * @property {string[]} launcher the command that confines that process
 * @property {number} timeout ms until a function has answered
 * @property {number} blocked ms that a function may keep its thread from everything else
 * @property {import('node:worker_threads').WorkerOptions} worker such as resourceLimits and env
 * @property {(line: string) => void} log
 */

/**
 * @param {number} status
 * @param {string} error
 * @returns {Answer}
 */
function failure(status, error) {
  return { status, headers: { 'content-type': 'application/json' }, body: JSON.stringify({ error }) };
}

class Project {
  /** @type {Worker | undefined} */
  #worker; // takes new calls
  /** @type {Set<Worker>} */
  #workers = new Set(); // also those that finish their last calls
  /** @type {Map<number, Waiting>} */
  #waiting = new Map();
  #calls = 0;
  #name;
  #settings;
  #closed = false;
  usedAt = Date.now();

  /**
   * @param {string} name
   * @param {Settings} settings
   */
  constructor(name, settings) {
    this.#name = name;
    this.#settings = settings;
  }

  get isIdle() {
    return this.#waiting.size === 0;
  }

  /**
   * Always resolves: to the function's answer, or to what kept it from giving one.
   * @param {Call} call
   * @returns {Promise<Answer>}
   */
  call(call) {
    this.usedAt = Date.now();
    return new Promise((resolve) => {
      const id = this.#calls++;
      const { timeout } = this.#settings;
      const timer = setTimeout(() => {
        this.#log([call.name], `did not respond within ${timeout} ms`);
        this.#answer(id, failure(504, 'the function timed out'));
      }, timeout);
      const waiting = { call, begun: false, resolve, timer };
      this.#waiting.set(id, waiting);
      this.#send(id, waiting);
    });
  }

  /**
   * @param {number} id
   * @param {Waiting} waiting
   */
  #send(id, waiting) {
    this.#worker ??= this.#start();
    waiting.worker = this.#worker;
    this.#worker.postMessage({ type: 'call', id, ...waiting.call });
  }

  /**
   * @param {number} id
   * @param {Answer} answer
   */
  #answer(id, answer) {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    clearTimeout(waiting?.timer);
    waiting?.resolve(answer);
  }

  /**
   * One line: which functions, their files, what happened, and where.
   * @param {string[]} functions
   * @param {string} what
   */
  #log(functions, what) {
    const { functions: folder, log } = this.#settings;
    const [first, ...stack] = what.split(/[\r\n]+/);
    const place = stack.find((line) => line.includes(folder))?.trim();
    const names = functions.map((name) => `${this.#name}/${name} (${path.join(folder, `${name}.js`)})`);
    log(`${names.join(' or ') || this.#name}: ${first}${place ? ` ${place}` : ''}`);
  }

  // --- the thread --------------------------------------------------------------------------------

  #start() {
    const { functions: folder, connection, options, worker: more, blocked, kv, launcher } = this.#settings;
    const script = path.join(__dirname, 'thread.js');
    /** @type {Worker} */
    const worker = kv
      ? new Sandbox([script, folder], kv, launcher, more)
      : new Thread(script, { ...more, workerData: { folder, project: this.#name, connection, options } });
    this.#workers.add(worker);
    let isReady = false;
    /** @type {string[]} */
    let culprits = [];

    worker.on('message', (message) => {
      if (message.type === 'ready') {
        isReady = true;
        watchOver(worker, blocked, async () => {
          culprits = await this.#tellBlocked(worker);
          await worker.terminate();
        });
      } else if (message.type === 'ends') {
        culprits = message.functions;
        this.#log(culprits, message.what);
      } else {
        this.#take(worker, message);
      }
    });
    // Such as no memory: any of its calls may have used it up.
    worker.on('error', (error) => {
      culprits = this.#begun(worker);
      this.#log(culprits, `the thread failed: ${error.message}`);
    });
    worker.on('exit', () => this.#end(worker, culprits, isReady));
    return worker;
  }

  /**
   * @param {Worker} worker
   * @param {{ type: string, id: number, name: string, what: string } & Answer} message
   */
  #take(worker, { type, id, name, what, status, headers, body }) {
    const waiting = this.#waiting.get(id);
    if (type === 'answer') {
      this.#answer(id, { status, headers, body });
    } else if (type === 'begun' && waiting) {
      waiting.begun = true;
    } else if (type === 'failed') {
      this.#log([name], what);
    } else if (type === 'edited') {
      this.#retire(worker);
      if (waiting) {
        this.#send(id, waiting);
      }
    }
  }

  // Calls that it has begun end there; all others go to a new thread, which loads the files anew.
  /** @param {Worker} worker */
  #retire(worker) {
    if (this.#worker === worker) {
      this.#worker = undefined;
      worker.postMessage({ type: 'end' });
      setTimeout(() => worker.terminate(), this.#settings.timeout).unref();
    }
  }

  /**
   * The functions that the thread is carrying out.
   * @param {Worker} worker
   */
  #begun(worker) {
    const calls = [...this.#waiting.values()].filter((waiting) => waiting.begun && waiting.worker === worker);
    return [...new Set(calls.map(({ call }) => call.name))];
  }

  /**
   * Says what blocks the thread; gives the functions.
   * @param {Worker} worker
   */
  async #tellBlocked(worker) {
    const { functions: folder, blocked } = this.#settings;
    const places = (worker instanceof Thread ? await placesOf(worker) : []).filter(({ file }) => file.startsWith(folder + path.sep));
    const outermost = places.filter(({ file }) => path.dirname(file) === folder).at(-1);
    const functions = outermost ? [path.basename(outermost.file, '.js')] : this.#begun(worker);
    const place = places.length > 0 ? `\nat ${places[0].file}:${places[0].line}` : '';
    this.#log(functions, `blocked its thread for more than ${blocked} ms, possibly in an infinite loop${place}`);
    return functions;
  }

  /**
   * The thread has ended. Calls that it had not begun begin in the next one.
   * @param {Worker} worker
   * @param {string[]} culprits
   * @param {boolean} wasReady
   */
  #end(worker, culprits, wasReady) {
    this.#workers.delete(worker);
    if (this.#worker === worker) {
      // One that could not even start does not start again by itself.
      this.#worker = wasReady && !this.#closed ? this.#start() : undefined;
    }
    for (const [id, waiting] of [...this.#waiting].filter(([, { worker: its }]) => its === worker)) {
      if (waiting.begun && culprits.includes(waiting.call.name)) {
        this.#answer(id, failure(500, 'the function terminated its worker'));
      } else if (waiting.begun || !wasReady || this.#closed) {
        this.#answer(id, failure(503, 'the worker exited; try again'));
      } else {
        this.#send(id, waiting);
      }
    }
  }

  /**
   * The worker first gets some time to finish the calls of `kv` that its functions did not await.
   * @param {Worker} worker
   */
  async #stop(worker) {
    const timer = setTimeout(() => worker.terminate(), DRAIN_MS);
    worker.postMessage({ type: 'end' });
    await new Promise((resolve) => worker.once('exit', resolve));
    clearTimeout(timer);
    await worker.terminate();
  }

  close() {
    this.#closed = true;
    return Promise.all([...this.#workers].map((worker) => this.#stop(worker)));
  }
}

module.exports = { failure, Project };
