// A cluster: opened by connect(), closed by close(); its projects are what requests go to.
'use strict';

const { EventEmitter } = require('node:events');

const { Batch } = require('./batch.js');
const check = require('./check.js');
const { errorOf } = require('./errors.js');
const { FirstUse } = require('./first-use.js');
const { addAbortable, commandWords, Kv } = require('./kv.js');
const { addon, Op, Option, StoreEvent } = require('./native.js');
const { CALL, optionsOf, refuseUnknown } = require('./options.js');
const { Projects } = require('./projects.js');
const { isDebugged } = require('./trace.js');

const DEFAULT_TIMEOUT = 5000; // the library's
const LEVELS = { linearizable: 0, session: 1, eventual: 2 };
const NUMBERS = [
  'timeout', 'connectTimeout', 'probeInterval', 'stallTimeout', 'topologyInterval', 'maxRequests',
  'maxBytes', 'maxReply',
];
const KNOWN = ['nodes', 'user', 'secret', 'tls', 'exactlyOnce', ...NUMBERS];
const PROJECT = ['token', 'consistency', 'maxStale', 'timeout', 'values', 'create'];
const COMMAND = [...CALL, 'node'];
const TLS_FILES = ['ca', 'cert', 'key', 'servername'];

function seedsOf(nodes, tls) {
  const list = typeof nodes === 'string' ? nodes.split(',') : nodes;
  if (!Array.isArray(list) || list.length === 0 || !list.every((node) => typeof node === 'string' && node)) {
    throw new TypeError('nodes must list at least one address, such as 127.0.0.1:7101');
  }
  return list.map((node) => (tls && !node.includes('://') ? `rediss://${node}` : node)).join(',');
}

function text(value, name) {
  if (typeof value !== 'string') {
    throw new TypeError(`${name} must be a string, not ${check.describe(value)}`);
  }
  return value;
}

// [option, name, value, ...] for the addon.
function settingsOf(options) {
  refuseUnknown('connect()', options, KNOWN);
  const settings = isDebugged ? [Option.debug, 'debug', 1] : [];
  for (const name of NUMBERS) {
    if (options[name] !== undefined) {
      settings.push(Option[name], name, check.integer(options[name], name));
    }
  }
  if (options.exactlyOnce !== undefined) {
    settings.push(Option.exactlyOnce, 'exactlyOnce', options.exactlyOnce ? 1 : 0);
  }
  for (const name of ['user', 'secret']) {
    if (options[name] !== undefined) {
      settings.push(Option[name], name, text(options[name], name));
    }
  }
  const tls = options.tls === true || !options.tls ? {} : options.tls;
  refuseUnknown('tls', tls, TLS_FILES);
  for (const name of Object.keys(tls)) {
    settings.push(Option[name], `tls.${name}`, text(tls[name], `tls.${name}`));
  }
  return settings;
}

// Of an event of the store: its name, and what its listeners get.
const EVENTS = new Map([
  [StoreEvent.CONNECT, ['connect', (_, node) => ({ node })]],
  [StoreEvent.DISCONNECT, ['disconnect', (_, node, reason) => ({ node, reason })]],
  [StoreEvent.LEADER, ['leader', (shard, node) => ({ shard, node: node || null })]],
]);

const firstUseOf = (projects, name, mayLag) => new FirstUse((timeout) => projects.usage(name, { timeout }).catch((error) => {
  if (error.reason !== 'no_project') {
    throw error;
  }
  return projects.create(name, { timeout });
}), mayLag);

class Store extends EventEmitter {
  #batch = new Batch();
  #closing = null;
  #projects = new Map(); // identity -> WeakRef of a Kv: equal handles are shared
  #dropped = new FinalizationRegistry(({ identity, number }) => {
    if (this.#projects.get(identity)?.deref() === undefined) {
      this.#projects.delete(identity);
    }
    if (this.#batch.handle !== null) {
      addon.projectClose(this.#batch.handle, number);
    }
  });

  constructor(options) {
    super();
    this.#batch.tell = (type, [, shard, , node, message]) => {
      const [name, make] = EVENTS.get(type);
      // What a listener throws is its own matter.
      queueMicrotask(() => this.closed || this.emit(name, make(shard, node, message)));
    };
    this.#batch.timeout = options.timeout ?? DEFAULT_TIMEOUT;
    this.#batch.open(seedsOf(options.nodes, options.tls), settingsOf(options));
    this.projects = new Projects(this, this.#batch.timeout);
  }

  get closed() {
    return this.#batch.closed;
  }

  project(name, options) {
    refuseUnknown('project()', options ?? {}, PROJECT);
    const { token = '', consistency = 'linearizable', maxStale = 0, timeout, values, create = false } = options ?? {};
    check.projectName(name);
    if (check.flag(create, 'create') && token) {
      throw new TypeError("the create option uses the store's credential and cannot be combined with a token");
    }
    text(token ?? '', 'token');
    if (!Object.hasOwn(LEVELS, consistency)) {
      throw new TypeError(`consistency must be one of ${Object.keys(LEVELS).join(', ')}`);
    }
    const timeoutMs = check.timeout(timeout);
    if (check.integer(maxStale, 'maxStale') < 0 || maxStale > 0xffffffff) {
      throw new RangeError(`maxStale must be from 0 to 4294967295 milliseconds, not ${maxStale}`);
    }
    const form = check.form(values);
    const identity = JSON.stringify([name, token, consistency, maxStale, timeoutMs, form, create]);
    const known = this.#projects.get(identity)?.deref();
    if (known !== undefined) {
      return known;
    }
    if (this.#batch.closed) {
      throw errorOf(4);
    }
    const number = addon.projectOpen(this.#batch.handle, name, token ?? '', LEVELS[consistency], maxStale);
    if (number < 0) {
      throw errorOf(-number, number === -1 ? `invalid project name ${JSON.stringify(name)} or invalid project options` : '');
    }
    this.#batch.projects[number] = name;
    const isLeading = consistency === 'linearizable';
    this.#batch.firstUses[number] = create ? firstUseOf(this.projects, name, !isLeading) : undefined;
    const leading = isLeading ? undefined : () => this.project(name, { ...options, consistency: 'linearizable', maxStale: 0 });
    const kv = new Kv(this.#batch, number, name, timeoutMs, { values: form, leading });
    this.#batch.owners[number] = new WeakRef(kv);
    this.#projects.set(identity, this.#batch.owners[number]);
    this.#dropped.register(kv, { identity, number });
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
      batch.piece(node === '' ? '' : `${text(node, 'node')}\0`);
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
    this.#closing ??= this.#batch.close();
    return this.#closing;
  }

  [Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose')]() {
    return this.close();
  }
}

// A node that asks for a token is there: tokens belong to projects, and are judged with their requests.
function isAnswer(error, { secret, nodes }) {
  return error.code === 'AUTH' && secret === undefined && !/:\/\/((service|admin):|[^:/]+:ikc_)/.test(String(nodes));
}

// Resolves when a node has answered.
async function connect(options) {
  const given = typeof options === 'string' || Array.isArray(options) ? { nodes: options } : options;
  if (given === null || typeof given !== 'object') {
    throw new TypeError('connect() needs { nodes: [...] }');
  }
  const store = new Store(given);
  try {
    await store.ping();
  } catch (error) {
    if (!isAnswer(error, given)) {
      await store.close();
      throw error;
    }
  }
  return store;
}

module.exports = { connect, Store };
