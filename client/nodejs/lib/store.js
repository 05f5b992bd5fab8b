// A cluster: opened by connect(), closed by close(); its projects are what requests go to.
'use strict';

const check = require('./check.js');
const { errorOf, KvError } = require('./errors.js');
const { addAbortable, commandWords, Kv } = require('./kv.js');
const { CALL, optionsOf } = require('./options.js');
const { Projects } = require('./projects.js');
const { Op, StoreEvent } = require('./protocol.js');
const { declareMethods, INDEXED, resolves, returns } = require('./signatures.js');
const { UpdateOrder } = require('./update-order.js');

const LEVELS = ['linearizable', 'session', 'eventual'];
const PROJECT = ['token', 'consistency', 'maxStale', 'timeout', 'values', 'create', 'strictOrder', 'ignoreExtraArguments'];
const COMMAND = [...CALL, 'node'];

const SLOW_DNS_PINGS = 6; // 30 s with the default timeout

// Of an event of the store: its name, and what its listeners get.
const EVENTS = new Map([
  [StoreEvent.CONNECT, ['connect', (_, node) => ({ node })]],
  [StoreEvent.DISCONNECT, ['disconnect', (_, node, reason) => ({ node, reason })]],
  [StoreEvent.LEADER, ['leader', (shard, node) => ({ shard, node: node || null })]],
]);

// The base class is a parameter because some runtimes have no EventEmitter.
const defineStore = (Emitter) => class Store extends Emitter {
  static {
    declareMethods(this, {
      project: returns('name, options?', INDEXED),
      ping: resolves('options?'),
      command: resolves('args, options?'),
    });
  }

  #batch; // the transport
  #closing = null;
  #projects = new Map(); // identity -> WeakRef of a Kv: equal handles are shared, if the runtime has weak references
  #dropped = globalThis.FinalizationRegistry && new FinalizationRegistry((identity) => {
    if (this.#projects.get(identity)?.deref() === undefined) {
      this.#projects.delete(identity);
    }
  });

  constructor(batch) {
    super();
    this.#batch = batch;
    this.#batch.tell = (type, [, shard, , node, message]) => {
      const [name, make] = EVENTS.get(type);
      // What a listener throws is its own matter.
      queueMicrotask(() => this.closed || this.emit(name, make(shard, node, message)));
    };
    this.projects = new Projects(this, this.#batch.timeout);
  }

  get closed() {
    return this.#batch.closed;
  }

  project(name, options) {
    const { token = '', consistency = 'linearizable', maxStale = 0, timeout, values, create = false, strictOrder = false,
      ignoreExtraArguments = false } = optionsOf(options, PROJECT, 'project()') ?? {};
    check.projectName(name);
    if (check.flag(create, 'create') && token) {
      throw new TypeError("the create option uses the store's credential and cannot be combined with a token");
    }
    check.string(token ?? '', 'token');
    if (!LEVELS.includes(consistency)) {
      throw new TypeError(`consistency must be one of ${LEVELS.join(', ')}`);
    }
    const timeoutMs = check.timeout(timeout);
    if (check.integer(maxStale, 'maxStale') < 0 || maxStale > 0xffffffff) {
      throw new RangeError(`maxStale must be from 0 to 4294967295 milliseconds, not ${maxStale}`);
    }
    const form = check.form(values);
    check.flag(strictOrder, 'strictOrder');
    check.flag(ignoreExtraArguments, 'ignoreExtraArguments');
    const identity = JSON.stringify([name, token, consistency, maxStale, timeoutMs, form, create, strictOrder, ignoreExtraArguments]);
    if (strictOrder && this.#batch.keepsOrder === false) {
      throw new KvError('UNSUPPORTED', 'strictOrder cannot be combined with exactlyOnce: false');
    }
    const known = this.#projects.get(identity)?.deref();
    if (known !== undefined) {
      return known;
    }
    if (this.#batch.closed) {
      throw errorOf(4);
    }
    const isLeading = consistency === 'linearizable';
    const leading = isLeading ? undefined : () => this.project(name, { ...options, consistency: 'linearizable', maxStale: 0, strictOrder: false });
    const makeKv = (project) => new Kv(this.#batch, project, name, timeoutMs,
      { values: form, leading, token: token ?? '', isEventual: consistency === 'eventual', strictOrder, ignoreExtraArguments });
    const kv = this.#batch.openProject({ name, token: token ?? '', consistency, maxStale, create }, makeKv);
    if (this.#dropped) {
      this.#projects.set(identity, new WeakRef(kv));
      this.#dropped.register(kv, identity);
    }
    return kv;
  }

  ping(options) {
    return this.command(['PING'], options).then(() => undefined);
  }

  // A command that concerns the cluster or a node, not keys: INFO, CLUSTER ..., PROJECT ...
  command(words, options) {
    return new Promise((resolve, reject) => {
      const texts = commandWords(words);
      const { node = '', timeout, signal } = optionsOf(options, COMMAND) ?? {};
      const timeoutMs = check.timeout(timeout);
      const checked = check.signal(signal);
      const batch = this.#batch;
      batch.piece(node === '' ? '' : `${check.string(node, 'node')}\0`);
      texts.forEach((word) => batch.piece(word));
      const add = (done, failed) =>
        batch.add(Op.NODE_COMMAND, -1, timeoutMs, texts.length + 1, 0, 0, 0, done, failed, (value) => value);
      if (checked === undefined) {
        add(resolve, reject);
      } else {
        addAbortable(batch, checked, resolve, reject, add);
      }
    });
  }

  // Requests under way end with the error CLOSED, or UNKNOWN_OUTCOME for writes that had been sent.
  close() {
    UpdateOrder.releaseAll(this.#batch);
    this.#closing ??= this.#batch.close();
    return this.#closing;
  }

  [Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose')]() {
    return this.close();
  }
};

// A node that asks for a token is there: tokens belong to projects, and are judged with their requests.
function isAnswer(error, { secret, nodes }) {
  return error.code === 'AUTH' && secret === undefined && !/:\/\/((service|admin):|[^:/]+:ikc_)/.test(String(nodes));
}

function connectOptions(options) {
  const given = typeof options === 'string' || Array.isArray(options) ? { nodes: options } : options;
  if (given === null || typeof given !== 'object') {
    throw new TypeError('connect() needs { nodes: [...] }');
  }
  return given;
}

// A resolver waits 5 s for each name server that is down, which alone uses up the default timeout.
async function pingDespiteSlowDns(store) {
  for (let pings = 1; ; pings++) {
    try {
      return await store.ping();
    } catch (error) {
      if (pings === SLOW_DNS_PINGS || !error.message.includes('the DNS lookup is slow')) {
        throw error;
      }
    }
  }
}

// Resolves to the store when a node has answered.
async function whenAnswered(store, given) {
  try {
    await (given.timeout === undefined ? pingDespiteSlowDns(store) : store.ping());
  } catch (error) {
    if (!isAnswer(error, given)) {
      await store.close();
      throw error;
    }
  }
  return store;
}

module.exports = { connectOptions, defineStore, whenAnswered };
