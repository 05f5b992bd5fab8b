// A project's keys: what functions know as the global `kv`, and more.
'use strict';

const { onAbort } = require('./abort.js');
const { Atomic } = require('./atomic.js');
const { copy } = require('./bytes.js');
const check = require('./check.js');
const { KvError, notJson } = require('./errors.js');
const { isWrite } = require('./footprint.js');
const { Misses } = require('./get-or-set.js');
const { KeyChanges } = require('./key-changes.js');
const { methodBinder } = require('./kv-binding.js');
const { whenKnown } = require('./level.js');
const { List } = require('./list.js');
const { LockQueues } = require('./lock-queue.js');
const { takeLock } = require('./lock.js');
const { CALL, isRecord, optionsOf, SET, WRITE } = require('./options.js');
const { Ordered } = require('./ordered.js');
const { countPrefix, PrefixDeletion } = require('./prefix.js');
const { Op, SetFlag } = require('./protocol.js');
const { QueueOrder } = require('./queue-order.js');
const { Queue } = require('./queue.js');
const rich = require('./rich.js');
const { RunningCalls } = require('./running-calls.js');
const { now } = require('./runtime.js');
const { declareMethods, INDEXED, lenientHandles, resolves, returns, WAITING } = require('./signatures.js');
const { getStream, setStream, singlePiece } = require('./streams.js');
const { isUnorderedRead, probeOrder, runInStrictOrder, withUnreadSource } = require('./strict-order.js');
const { update } = require('./update.js');
const { DATES, rangeWords, toDays } = require('./usage.js');
const { commonPrefix, EntryWatch, ValuedWatch } = require('./watch-values.js');
const { Watch } = require('./watch.js');

const TRANSACTION_MAX = 10000;
const KEEP = -1; // as a time to live: the one that the key has
const RANGE = ['start', 'end', 'reverse'];
const LIST = [...CALL, 'cursor', 'limit', 'values', ...RANGE];
const WATCH = ['from', 'signal', 'values'];
const WATCH_KEYS = ['signal'];
// For each operation on one key, a command that uses the key in the same way.
const COMMAND_OF = new Map([
  ...[Op.GET, Op.GET_BYTES, Op.GET_VERSION, Op.HAS, Op.TTL].map((op) => [op, 'GET']),
  ...[Op.SET, Op.DELETE, Op.INCREMENT, Op.CAS, Op.CAS_DELETE].map((op) => [op, 'SET']),
  [Op.CLEAR, 'FLUSHDB'],
  [Op.LIST, 'BROWSE'],
]);

// The addon closes a project when its kv is garbage-collected, so the kv for its steps must keep it alive.
const ownersOfSteps = new WeakMap();

// --- answers as results ------------------------------------------------------------------------

function toJson(text, key) {
  if (text === null) {
    return null;
  }
  try {
    return rich.decode(text);
  } catch (error) {
    throw notJson([key], error);
  }
}

// All or none: a null in the place of a foreign value would say that the key is missing.
function toValues(texts, keys) {
  const foreign = [];
  let cause;
  const values = texts.map((text, i) => {
    try {
      return text === null ? null : rich.decode(text);
    } catch (error) {
      foreign.push(keys[i]);
      cause ??= error;
      return undefined;
    }
  });
  if (foreign.length > 0) {
    throw notJson(foreign, cause);
  }
  return values;
}
const toNothing = () => undefined;
const toBoolean = (integer) => integer === 1;
const toStored = (status) => status !== null;
const toSame = (value) => value;
const toVersioned = (pair, key) => (pair === null ? null : { value: toJson(pair[0], key), version: pair[1] });

// GETVER reports a collection as a version without a value, which watches pass on.
function toVersionedString(pair, key) {
  if (pair?.[0] === null) {
    throw new KvError('WRONG_TYPE', `the key ${JSON.stringify(key)} holds a collection or a queue, not a value`);
  }
  return toVersioned(pair, key);
}

function toTtl(ms) {
  if (ms === -2) {
    return null;
  }
  return ms === -1 ? Infinity : ms;
}

function toUsage(pairs) {
  const map = new Map();
  for (let i = 0; i + 1 < pairs.length; i += 2) {
    map.set(pairs[i], pairs[i + 1]);
  }
  return {
    keys: map.get('keys'),
    usedBytes: map.get('used_bytes'),
    quotaBytes: map.get('quota_bytes'),
    shard: map.get('shard'),
    leader: map.get('leader'),
  };
}

function toExecuted(answers) {
  const failed = answers.find((answer) => answer !== null && typeof answer === 'object' && 'error' in answer);
  if (failed) {
    const [, word] = /^([A-Z]+) /.exec(failed.error) ?? [];
    const code = { QUOTA: 'QUOTA', TOOBIG: 'TOO_BIG' }[word] ?? 'REFUSED';
    throw new KvError(code, failed.error);
  }
}

function toAnswers(answers) {
  toExecuted(answers);
  return answers;
}

const toLastAnswer = (answers) => toAnswers(answers).at(-1);

// --- entries of setMany() ----------------------------------------------------------------------

function toEntries(entries, encode) {
  if (entries === null || typeof entries !== 'object' || !(Symbol.iterator in entries || isRecord(entries))) {
    throw new TypeError(`entries must be an object, a Map or an array, not ${check.describe(entries)}`);
  }
  const pairs =
    typeof entries[Symbol.iterator] === 'function' ? [...entries] : Object.entries(entries);
  return pairs.map((pair) => {
    if (!Array.isArray(pair) || pair.some((item, i) => i > 2 && item != null)) {
      throw new TypeError('each entry must be an array of key, value and, if it expires, ttl');
    }
    const [key, value, ttl] = pair;
    return [check.key(key), encode(value, key), check.ttl(ttl)];
  });
}

// A call that needs no request refuses the same options as one that does.
function checkLimits(options) {
  const { timeout, signal } = optionsOf(options) ?? {};
  check.timeout(timeout);
  check.signal(signal);
}

// A boolean is the result of an earlier call, as in kv.delete(key).then(kv.clear). Unlike a string or a number, it cannot
// be meant to select keys.
function clearOptions(options) {
  if (typeof options === 'boolean') {
    return undefined;
  }
  if (options && (!isRecord(options) || 'prefix' in options)) {
    throw new TypeError('clear() deletes all keys, and its options must be an object such as { timeout: ... }; to delete the keys with a prefix, use deletePrefix(prefix)');
  }
  return options;
}

class Kv {
  static {
    declareMethods(this, {
      get: resolves('key, options?', INDEXED),
      set: resolves('key, value, ttl?, options?'),
      has: resolves('key, options?', INDEXED),
      delete: resolves('key, options?', INDEXED),
      clear: resolves('options?'),
      getMany: resolves('keys, options?', INDEXED),
      setMany: resolves('entries, options?'),
      deleteMany: resolves('keys, options?', INDEXED),
      deletePrefix: resolves('prefix, options?', INDEXED),
      count: resolves('prefix?, options?', INDEXED),
      getText: resolves('key, options?', INDEXED),
      setText: resolves('key, value, ttl?, options?'),
      getBytes: resolves('key, options?', INDEXED),
      setBytes: resolves('key, value, ttl?, options?'),
      getStream: resolves('key, options?', INDEXED),
      setStream: resolves('key, source, ttl?, options?'),
      getManyText: resolves('keys, options?', INDEXED),
      setManyText: resolves('entries, options?'),
      update: resolves('key, change, ttl?, options?'),
      getOrSet: resolves('key, load, ttl?, options?'),
      atomic: returns(''),
      lock: resolves('name, options?', WAITING),
      queue: returns('name', INDEXED),
      incr: resolves('key, by?, ttl?, options?', {
        // Release 7a had no ttl, and took any array to mean that `by` is the index from keys.map(kv.incr).
        legacyArguments: ([key, by, options]) =>
          (Array.isArray(options) ? [key] : [key, by, typeof options === 'object' ? options : undefined]),
      }),
      getVersioned: resolves('key, options?', INDEXED),
      cas: resolves('key, version, value, ttl?, options?'),
      casDelete: resolves('key, version, options?'),
      ttl: resolves('key, options?', INDEXED),
      expire: resolves('key, ttl, options?'),
      persist: resolves('key, options?', INDEXED),
      usage: resolves('options?'),
      list: returns('prefix?, options?'),
      listPage: resolves('prefix, cursor, count, options?'),
      watch: returns('prefix?, options?'),
      command: resolves('args, options?', INDEXED),
    }, (kv) => kv.#batch);
  }

  #batch;
  #project;
  #timeout;
  #encode;
  #leading; // gives the same keys, read at the shard's leader
  #isLinearizable;
  #isEventual;
  #token;
  #lockQueues;
  #queueOrder;
  #misses;
  #running = new RunningCalls();
  #changes;
  #steps; // With strictOrder, the kv that runs the calls of several steps.
  #isProbing = false;

  constructor(batch, project, name, timeout, options = {}) {
    const { values = 'json', leading, token = '', isEventual = false, strictOrder = false, ignoreExtraArguments = false } = options;
    this.#batch = batch;
    this.#project = project;
    this.#timeout = timeout;
    this.#encode = values === 'rich' ? rich.encode : check.json;
    this.#isLinearizable = leading === undefined;
    this.#leading = leading ?? (() => this);
    this.#isEventual = isEventual;
    this.#token = token;
    if (strictOrder) {
      this.#steps = new Kv(batch, project, name, timeout, { values, leading, token, isEventual });
      ownersOfSteps.set(this.#steps, this);
    }
    if (ignoreExtraArguments) {
      lenientHandles.add(this);
    }
    Object.defineProperty(this, 'name', { value: name, enumerable: true });
    bindMethods(this);
  }

  // What lib/host.js needs to run the requests of a guest. Strings in replies are Buffers.
  static rawAccess(kv) {
    return {
      link: kv.#batch,
      name: kv.name,
      token: kv.#token,
      timeout: kv.#timeout || kv.#batch.timeout,
      values: kv.#encode === rich.encode ? 'rich' : 'json',
      isLinearizable: kv.#isLinearizable,
      isEventual: kv.#isEventual,
      linearizable: () => Kv.rawAccess(kv.#leading()),
      command: (words, options) => new Promise((resolve, reject) => {
        kv.#command(words, options, resolve, reject, toSame, Op.COMMAND_BYTES);
      }),
      // Like command(), but a reply that is one short ASCII string may be a string, which is much cheaper than a Buffer.
      relay: (words, options) => new Promise((resolve, reject) => {
        kv.#command(words, options, resolve, reject, toSame, Op.COMMAND_BYTES, 1);
      }),
      transaction: (commands, options) => kv.#streamLink(options).transact(commands),
      watch: (prefix, from, isBarrier) => kv.#watch(prefix, from, undefined, isBarrier),
    };
  }

  // --- the contract ------------------------------------------------------------------------------

  get(key, given) {
    const options = given === 'json' ? undefined : given; // Other stores need this word for what get() always does.
    return new Promise((resolve, reject) => {
      check.key(key);
      const decode = (text) => toJson(text, key);
      if (options === undefined && this.#running.isIdle && this.#steps === undefined) {
        const batch = this.#batch;
        const size = batch.text(key);
        batch.add(Op.GET, this.#project, this.#timeout, size, 0, 0, 0, resolve, reject, decode);
        return;
      }
      this.#request(Op.GET, key, '', 0, 0, options, resolve, reject, decode);
    });
  }

  set(key, value, ttl, options) {
    return new Promise((resolve, reject) => {
      check.key(key);
      const text = this.#encode(value, key);
      if (options === undefined && this.#running.isIdle && this.#steps === undefined) {
        const ttlMs = check.ttl(ttl);
        const batch = this.#batch;
        const size = batch.text(key);
        const valueSize = batch.text(text);
        batch.add(Op.SET, this.#project, this.#timeout, size, valueSize, ttlMs, 0, resolve, reject, toNothing);
        return;
      }
      this.#set(key, text, ttl, options, resolve, reject);
    });
  }

  // `value` is a text or bytes.
  #set(key, value, ttl, options, resolve, reject) {
    const ttlMs = check.ttl(ttl);
    const given = optionsOf(options, SET) ?? {};
    const { ifMissing = false, ifExists = false, keepTtl = false, expiresAt, timeout, signal } = given;
    const limits = { timeout, signal };
    if (ifMissing && ifExists) {
      throw new TypeError('ifMissing and ifExists are mutually exclusive');
    }
    if ((ttl ? 1 : 0) + (keepTtl ? 1 : 0) + (expiresAt == null ? 0 : 1) > 1) {
      throw new TypeError('a ttl, keepTtl and expiresAt are mutually exclusive');
    }
    const decode = ifMissing || ifExists ? toStored : toNothing;
    if (expiresAt != null) {
      const words = ['SET', key, value, 'PXAT', String(check.time(expiresAt))];
      words.push(...(ifMissing ? ['NX'] : []), ...(ifExists ? ['XX'] : []));
      this.#command(words, limits, resolve, reject, decode);
      return;
    }
    const flags =
      (ifMissing ? SetFlag.IF_MISSING : 0) |
      (ifExists ? SetFlag.IF_EXISTS : 0) |
      (keepTtl ? SetFlag.KEEP_TTL : 0);
    this.#request(Op.SET, key, value, ttlMs, flags, limits, resolve, reject, decode);
  }

  has(key, options) {
    return new Promise((resolve, reject) => {
      this.#request(Op.HAS, check.key(key), '', 0, 0, options, resolve, reject, toBoolean);
    });
  }

  delete(key, options) {
    return new Promise((resolve, reject) => {
      this.#request(Op.DELETE, check.key(key), '', 0, 0, options, resolve, reject, toBoolean);
    });
  }

  clear(options) {
    return new Promise((resolve, reject) => {
      this.#request(Op.CLEAR, '', '', 0, 0, clearOptions(options), resolve, reject, toNothing);
    });
  }

  // --- several keys in one step ------------------------------------------------------------------

  getMany(keys, options) {
    return this.#getMany(keys, options, (texts) => toValues(texts, keys));
  }

  #getMany(keys, options, decode) {
    return new Promise((resolve, reject) => {
      const checked = check.keys(keys);
      if (checked.length === 0) {
        checkLimits(options);
        resolve([]);
        return;
      }
      const pieces = (batch) => checked.forEach((key) => batch.piece(key));
      this.#requestPieces(Op.GET_MANY, checked.length, pieces, () => [['MGET', ...checked]], options, resolve, reject, decode);
    });
  }

  setMany(entries, options) {
    return this.#setMany(entries, options, this.#encode);
  }

  #setMany(entries, options, encode) {
    return new Promise((resolve, reject) => {
      const all = toEntries(entries, encode);
      if (all.length === 0) {
        checkLimits(options);
        resolve();
        return;
      }
      if (all.some(([, , ttl]) => ttl > 0)) {
        this.#setManyExpiring(all, options, resolve, reject);
        return;
      }
      if (all.length > check.KEYS_MAX) {
        throw new RangeError(`${all.length} entries exceed the limit of ${check.KEYS_MAX} per call`);
      }
      const pieces = (batch) => {
        all.forEach(([key]) => batch.piece(key));
        all.forEach(([, text]) => batch.piece(text));
      };
      this.#requestPieces(Op.SET_MANY, all.length, pieces, () => all.map(([key]) => ['SET', key]), options, resolve, reject, toNothing);
    });
  }

  // One command sets several keys, but none with a time to live: a transaction does.
  #setManyExpiring(all, options, resolve, reject) {
    if (all.length > TRANSACTION_MAX) {
      throw new RangeError(`${all.length} entries with a ttl exceed the limit of ${TRANSACTION_MAX} per call`);
    }
    const commands = all.map(([key, text, ttl]) => ['SET', key, text, ...(ttl > 0 ? ['PX', String(ttl)] : [])]);
    this.#transaction(commands, options, resolve, reject, toExecuted);
  }

  #transaction(commands, options, resolve, reject, decode, asBytes = false) {
    const pieces = (batch) => {
      for (const words of commands) {
        batch.number(words.length);
        words.forEach((word) => batch.piece(word));
      }
    };
    this.#requestPieces(Op.TRANSACTION, commands.length, pieces, () => commands, options, resolve, reject, decode, asBytes ? 1 : 0);
  }

  deleteMany(keys, options) {
    return new Promise((resolve, reject) => {
      const checked = check.keys(keys);
      if (checked.length === 0) {
        checkLimits(options);
        resolve(0);
        return;
      }
      const pieces = (batch) => checked.forEach((key) => batch.piece(key));
      this.#requestPieces(Op.DELETE_MANY, checked.length, pieces, () => [['DEL', ...checked]], options, resolve, reject, toSame);
    });
  }

  // --- the keys with a prefix, in several steps ----------------------------------------------------

  async deletePrefix(prefix, options) {
    if (check.prefix(prefix) === '') {
      throw new TypeError('deletePrefix() needs a prefix that is not empty; use clear() to delete all keys');
    }
    const limits = optionsOf(options);
    checkLimits(limits);
    if (this.#steps !== undefined) {
      return this.#inStrictOrder(['BROWSE', prefix], limits, (left) => this.#steps.deletePrefix(prefix, left));
    }
    const leading = this.#leading();
    const { ask } = this.#streamLink(limits);
    const deletion = new PrefixDeletion((words) => this.#running.asOwnRequest(() => ask(words)), prefix);
    const count = deletion.run(leading.#streamLink(limits).ask, leading !== this);
    return count.finally(this.#running.addDeletion(deletion, prefix));
  }

  async count(prefix, options) {
    if (this.#steps !== undefined) {
      return this.#inStrictOrder(['BROWSE', check.prefix(prefix)], optionsOf(options), (left) => this.#steps.count(prefix, left));
    }
    return countPrefix(this.#streamLink(optionsOf(options)).ask, check.prefix(prefix));
  }

  // --- values that are not JSON, as other clients write them ---------------------------------------

  getText(key, options) {
    return new Promise((resolve, reject) => {
      this.#request(Op.GET, check.key(key), '', 0, 0, options, resolve, reject, toSame);
    });
  }

  setText(key, value, ttl, options) {
    return new Promise((resolve, reject) => {
      check.key(key);
      this.#set(key, check.text(value), ttl, options, resolve, reject);
    });
  }

  getBytes(key, options) {
    return new Promise((resolve, reject) => {
      this.#request(Op.GET_BYTES, check.key(key), '', 0, 0, options, resolve, reject, toSame);
    });
  }

  setBytes(key, value, ttl, options) {
    return new Promise((resolve, reject) => {
      check.key(key);
      this.#set(key, check.bytes(value), ttl, options, resolve, reject);
    });
  }

  // --- values that are too large to be whole in memory ---------------------------------------------

  async getStream(key, options) {
    const given = optionsOf(options) ?? undefined;
    check.key(key);
    if (this.#steps !== undefined) {
      return this.#inStrictOrder(['GET', key], given, (limits) => this.#steps.getStream(key, limits));
    }
    const leading = this.#leading();
    if (leading !== this) {
      await this.has(key, given); // The other handle would not wait for the earlier writes of this one.
    }
    return getStream(leading.#streamLink(given), key, check.signal(given?.signal));
  }

  async setStream(key, source, ttl, options) {
    check.key(key);
    const ttlMs = check.ttl(ttl);
    const given = optionsOf(options, WRITE) ?? undefined;
    const link = this.#streamLink({ timeout: given?.timeout });
    const setWhole = (bytes) => this.setBytes(key, bytes, ttlMs, given);
    if (this.#steps !== undefined) {
      const whole = singlePiece(check.source(source));
      const upload = () => this.#inStrictOrder(['SET', key], given, (limits) => this.#steps.setStream(key, source, ttlMs, limits));
      return whole === undefined ? withUnreadSource(source, upload) : setWhole(whole);
    }
    return setStream(link, key, check.source(source), ttlMs, setWhole, check.signal(given?.signal));
  }

  #streamLink(options) {
    return {
      ask: (words) => this.#askNewer(Op.COMMAND_BYTES, words, options),
      transact: (commands) => new Promise((resolve, reject) => {
        this.#transaction(commands, options, resolve, reject, toSame, true);
      }),
      check: toExecuted,
    };
  }

  getManyText(keys, options) {
    return this.#getMany(keys, options, toSame);
  }

  setManyText(entries, options) {
    return this.#setMany(entries, options, check.text);
  }

  // --- changes that depend on what is there --------------------------------------------------------

  // Reads, calls change(value), and writes what that returns if nobody was faster; else once more, until
  // the deadline. Resolves to what was written. Without a ttl the key keeps the one that it has.
  async update(key, change, ttl, options) {
    check.key(key);
    if (typeof change !== 'function') {
      throw new TypeError(`update() needs a function from the old value to the new one, not ${check.describe(change)}`);
    }
    const ttlMs = ttl == null ? KEEP : check.ttl(ttl);
    if (this.#steps !== undefined) {
      return this.#inStrictOrder(['SET', key], options, (limits) => this.#steps.update(key, change, ttl, limits));
    }
    const { timeout, signal } = optionsOf(options, WRITE) ?? {};
    const limits = { signal: check.signal(signal), timeout: check.timeout(timeout) || this.#timeout || this.#batch.timeout };
    const place = this.#running.beginUpdate(this.#batch, key, limits);
    return update({
      link: this.#batch,
      project: this.name,
      key,
      place,
      read: (left) => this.#running.asUpdateRequest(() => this.#getVersioned(key, left, toSame)),
      decode: (pair) => toVersionedString(pair, key),
      write: (version, value, left) => {
        const text = this.#encode(value, key);
        return this.#running.asUpdateRequest(() => this.#replace(key, version, text, ttlMs, left));
      },
    }, change, limits).finally(place.end);
  }

  #replace(key, version, text, ttlMs, options) {
    return new Promise((resolve, reject) => {
      if (ttlMs === KEEP) {
        const words = ['SET', key, text, 'IFVER', String(version), 'KEEPTTL'];
        this.#command(words, options, resolve, reject, toStored);
      } else {
        this.#request(Op.CAS, key, text, ttlMs, version, options, resolve, reject, toStored);
      }
    });
  }

  // Resolves to the key's value. If the key is missing, one caller stores the result of load(), and the others wait.
  async getOrSet(key, load, ttl, options) {
    check.key(key);
    if (typeof load !== 'function') {
      throw new TypeError(`getOrSet() needs a function that returns the value, not ${check.describe(load)}`);
    }
    const ttlMs = check.ttl(ttl);
    if (this.#steps !== undefined) {
      return this.#inStrictOrder(['SET', key], options, (limits) => this.#steps.getOrSet(key, load, ttl, limits));
    }
    const { timeout, signal } = optionsOf(options, WRITE) ?? {};
    const began = now();
    const stored = this.getText(key, { timeout, signal });
    const generation = this.#running.beginLoad(key);
    try {
      return toJson((await stored) ?? (await this.#missesOfKeys().resolve({
        key, generation, load: async () => this.#encode(await load(), key), ttlMs, began, timeout: check.timeout(timeout), signal,
      })), key);
    } finally {
      this.#running.endLoad(generation);
    }
  }

  #missesOfKeys() {
    const leading = this.#leading();
    return (this.#misses ??= new Misses({
      read: leading.getText,
      readMany: leading.getManyText,
      ask: (words, limits) => this.#askNewer(Op.COMMAND, words, limits),
      transact: (commands, limits) => new Promise((resolve, reject) => {
        this.#running.asOwnRequest(() => this.#transaction(commands, limits, resolve, reject, toAnswers));
      }),
      track: (...lease) => this.#batch.trackLock?.(...lease),
      changes: leading.#keyChanges(),
    }));
  }

  // Several keys at once, all or nothing: what it is told, commit() does.
  atomic() {
    const ask = (words, options) => this.#askForAtomic(words, options);
    const inStrictOrder = this.#steps && ((words, options, commit) =>
      this.#inStrictOrder(words, options, (limits) => commit((...step) => this.#steps.#askForAtomic(...step), limits)));
    const timeout = this.#timeout || this.#batch.timeout;
    const { trackCall } = this.#batch;
    return new Atomic({ ask, encode: this.#encode, decode: toJson, isRich: this.#encode === rich.encode, timeout, trackCall, inStrictOrder });
  }

  #askForAtomic(words, options) {
    return (words[0] === 'ATOMIC' ? this : this.#leading()).#askNewer(Op.COMMAND, words, options);
  }

  lock(name, options) {
    const kv = this.#leading();
    kv.#lockQueues ??= new LockQueues({
      ask: (words, limits) => kv.#askNewer(Op.COMMAND, words, limits),
      changes: kv.#keyChanges(),
    });
    const track = (...lock) => this.#batch.trackLock?.(...lock);
    return takeLock({ kv: { atomic: () => this.atomic(), has: kv.has }, queues: kv.#lockQueues, track }, name, options, this.#timeout || this.#batch.timeout);
  }

  queue(name) {
    const kv = this.#leading();
    const write = (words, limits) => this.#askNewer(Op.COMMAND, words, limits);
    const read = (words, limits) => kv.#askNewer(Op.COMMAND, words, limits);
    const order = kv === this ? undefined : (this.#queueOrder ??= new QueueOrder(write, read, this.#timeout || this.#batch.timeout));
    return new Queue({
      ask: order === undefined ? write : (words, limits) => order.ask(words, limits),
      encode: this.#encode,
      decode: toJson,
      changes: kv.#keyChanges(),
      setAlarm: (ms, run) => this.#batch.setAlarm?.(ms, run),
      trackCall: this.#batch.trackCall,
    }, name);
  }

  #keyChanges() {
    return (this.#changes ??= new KeyChanges((key, lock) => this.#watch(commonPrefix([key]), 0, undefined, false, lock)));
  }

  // The options can also take the place of the ttl.
  incr(key, by = 1, ttl = undefined, options = undefined) {
    if (options == null && (!ttl || typeof ttl === 'object')) {
      return this.#incr(key, by, undefined, ttl);
    }
    return this.#incr(key, by, ttl, options);
  }

  #incr(key, by, ttl, options) {
    if (this.#steps !== undefined && this.#encode === rich.encode) {
      return this.#inStrictOrder(['SET', check.key(key)], options, (limits) => this.#steps.#incr(key, by, ttl, limits));
    }
    const sum = new Promise((resolve, reject) => {
      check.key(key);
      check.addend(by);
      const ttlMs = check.ttl(ttl);
      const given = optionsOf(options, WRITE);
      if (ttlMs > 0) {
        // Time stands still in a transaction, so the counter cannot expire between the two commands.
        const commands = [['SET', key, '0', 'NX', 'PX', String(ttlMs)], ['INCRBY', key, String(by)]];
        this.#transaction(commands, given, resolve, reject, toLastAnswer);
      } else if (typeof by === 'bigint') {
        this.#command(['INCRBY', key, String(by)], given, resolve, reject, toSame);
      } else {
        this.#request(Op.INCREMENT, key, '', by, 0, given, resolve, reject, toSame);
      }
    });
    return this.#encode === rich.encode ? sum.catch((error) => this.#incrBigInt(key, by, ttl, options, error)) : sum;
  }

  // The server cannot add to a stored BigInt, which has a tag, so the client does it with compare-and-set.
  // If the BigInt has expired meanwhile, the call starts again, so that the new counter gets its ttl.
  async #incrBigInt(key, by, ttl, options, refusal) {
    if (refusal?.code !== 'REFUSED') {
      throw refusal;
    }
    const leading = this.#leading();
    const given = optionsOf(options) ?? undefined;
    if (!rich.isBigInt(await leading.getText(key, given))) {
      throw refusal;
    }
    let hasExpired = false;
    return leading.update(key, (value) => {
      hasExpired = value === null && check.ttl(ttl) > 0;
      if (hasExpired || (typeof value !== 'bigint' && !Number.isSafeInteger(value ?? 0))) {
        throw refusal;
      }
      return BigInt(value ?? 0) + BigInt(by);
    }, undefined, given).catch((error) => (hasExpired ? this.#incr(key, by, ttl, options) : Promise.reject(error)));
  }

  getVersioned(key, options) {
    return this.#getVersioned(key, options, toVersionedString);
  }

  #getVersioned(key, options, convert = toVersioned) {
    return new Promise((resolve, reject) => {
      const decode = (pair) => convert(pair, key);
      this.#request(Op.GET_VERSION, check.key(key), '', 0, 0, options, resolve, reject, decode);
    });
  }

  cas(key, version, value, ttl, options) {
    return new Promise((resolve, reject) => {
      check.key(key);
      check.version(version);
      const text = this.#encode(value, key);
      this.#request(Op.CAS, key, text, check.ttl(ttl), version, optionsOf(options, WRITE), resolve, reject, toStored);
    });
  }

  casDelete(key, version, options) {
    return new Promise((resolve, reject) => {
      check.key(key);
      check.version(version);
      this.#request(Op.CAS_DELETE, key, '', 0, version, options, resolve, reject, toBoolean);
    });
  }

  // --- about keys ----------------------------------------------------------------------------------

  ttl(key, options) {
    return new Promise((resolve, reject) => {
      this.#request(Op.TTL, check.key(key), '', 0, 0, options, resolve, reject, toTtl);
    });
  }

  // Prolongs or shortens a life without the value crossing over; whether the key was there.
  expire(key, ttl, options) {
    return new Promise((resolve, reject) => {
      check.key(key);
      this.#command(['PEXPIRE', key, String(check.life(ttl))], optionsOf(options, WRITE), resolve, reject, toBoolean);
    });
  }

  // Whether the key had a time to live.
  persist(key, options) {
    return new Promise((resolve, reject) => {
      this.#command(['PERSIST', check.key(key)], options, resolve, reject, toBoolean);
    });
  }

  async usage(options) {
    const { from, to, timeout, signal } = optionsOf(options, [...CALL, ...DATES]) ?? {};
    const range = rangeWords({ from, to });
    const current = new Promise((resolve, reject) => {
      this.#request(Op.USAGE, '', '', 0, 0, { timeout, signal }, resolve, reject, toUsage);
    });
    if (range.length === 0) {
      return current;
    }
    const [usage, days] = await Promise.all([current, new Promise((resolve, reject) => {
      this.#command(['PROJECT', 'USAGE', '', ...range], { timeout, signal }, resolve, reject, toDays);
    })]);
    return { ...usage, days };
  }

  list(prefix, options) {
    const given = optionsOf(options, LIST) ?? {};
    const isOrdered = RANGE.some((name) => given[name] !== undefined);
    const source = isOrdered ? new Ordered((...call) => this.#askNewer(Op.COMMAND_BYTES, ...call), given) : this;
    return new List(source, check.prefix(prefix), given, toJson);
  }

  // One page of list(): [next cursor, keys].
  listPage(prefix, cursor, count, options) {
    return new Promise((resolve, reject) => {
      const start = check.prefix(prefix);
      this.#request(Op.LIST, start, cursor, count, 0, options, resolve, reject, toSame);
    });
  }

  watch(prefix, options) {
    if (Array.isArray(prefix)) {
      const { signal } = optionsOf(options, WATCH_KEYS) ?? {};
      const leading = this.#leading();
      return new EntryWatch(prefix, (common) => this.#watch(common, 0, signal), (keys) => leading.#readSnapshot(keys), signal);
    }
    const { from = 0, signal, values = false } = optionsOf(options, WATCH) ?? {};
    const watch = this.#watch(check.prefix(prefix), check.version(from), signal, from === 0);
    if (!values) {
      return watch;
    }
    const leading = this.#leading();
    return new ValuedWatch(watch, { getVersioned: (key) => leading.#getVersioned(key) }, signal);
  }

  #watch(prefix, from, signal, isBarrier = false, lock = undefined) {
    return new Watch(this.#batch, this.#project, prefix, from, check.signal(signal), this, isBarrier, lock);
  }

  // Reads the values and versions that the keys have at one moment. Returns null if a write interfered.
  async #readSnapshot(keys) {
    const transact = (commands) => new Promise((resolve, reject) => {
      this.#transaction(commands, undefined, resolve, reject, toSame);
    });
    try {
      const pairs = await transact(keys.map((key) => ['GETVER', key]));
      toExecuted(pairs);
      return pairs.map((pair, i) => toVersioned(pair, keys[i]));
    } catch (error) {
      if (error.code !== 'TOO_BIG') {
        throw error;
      }
    }
    // The values do not fit in one reply: read them separately, then verify all versions together.
    const entries = await Promise.all(keys.map((key) => this.#getVersioned(key)));
    const checks = keys.map((key, i) => ['WATCHVER', key, String(entries[i]?.version ?? 0)]);
    return (await transact([...checks, ['EXISTS', keys[0]]])) === null ? null : entries;
  }

  // Any command on the project's keys, as docs/commands.md has it. Resolves to what the server says.
  command(words, options) {
    return new Promise((resolve, reject) => {
      const texts = commandWords(words);
      if (this.#steps !== undefined && isUnorderedRead(texts)) {
        resolve(this.#inStrictOrder(texts, options, (limits) => this.#steps.command(texts, limits)));
      } else {
        this.#command(texts, options, resolve, reject, toSame);
      }
    });
  }

  #command(words, options, resolve, reject, decode, op = Op.COMMAND, extra = 0) {
    const pieces = (batch) => words.forEach((word) => batch.piece(word));
    this.#requestPieces(op, words.length, pieces, () => [words], options, resolve, reject, decode, extra);
  }

  // A command that earlier releases do not have.
  #askNewer(op, words, options, unknown) {
    const ask = () => new Promise((resolve, reject) => {
      this.#command(words, options, resolve, reject, toSame, op);
    });
    return whenKnown(this.#batch, ask, unknown);
  }

  // --- requests ------------------------------------------------------------------------------------

  // strictOrder relies on the order of the transport. Until the cluster has confirmed that it has one, calls wait for its
  // answer, and share any error.
  #confirmOrder() {
    if (this.#steps === undefined || this.#batch.keepsOrder || this.#isProbing) {
      return;
    }
    this.#isProbing = true;
    const { end } = this.#running.reserve(this.#batch, ['FLUSHDB']);
    probeOrder(this.#batch, (words) => this.#steps.command(words)).catch((error) => {
      this.#running.updates?.refuse(error);
      this.#running = new RunningCalls();
      this.#isProbing = false;
    }).finally(end);
  }

  // `words` is a command that uses the same keys as the call.
  #inStrictOrder(words, options, run) {
    this.#confirmOrder();
    return runInStrictOrder(() => this.#running.reserve(this.#batch, words), options, this.#timeout || this.#batch.timeout, run);
  }

  // Returns the request's footprint if it must wait for an update(). An eventual read has no order to keep.
  #precede(commands) {
    const footprint = this.#running.precede(commands);
    const isEventualRead = this.#isEventual && commands.length === 1 && commands[0][0] !== 'ATOMIC' &&
      footprint !== undefined && !footprint.clears && !footprint.uses.some(isWrite);
    return isEventualRead || this.#batch.mayHoldCalls === false ? undefined : footprint;
  }

  #request(op, key, value, number, extra, options, resolve, reject, decode) {
    this.#confirmOrder();
    const given = optionsOf(options);
    const timeout = given === null ? this.#timeout : check.timeout(given.timeout) || this.#timeout;
    const signal = given === null ? undefined : check.signal(given.signal);
    const isConcerned = !this.#running.isIdle && COMMAND_OF.has(op) && (op === Op.CLEAR || op === Op.LIST || this.#running.concerns(key));
    const footprint = isConcerned ? this.#precede([[COMMAND_OF.get(op), key]]) : undefined;
    if (footprint === undefined) {
      this.#send(op, key, value, number, extra, timeout, signal, resolve, reject, decode);
    } else {
      this.#hold(footprint, op, key, keep(value), number, extra, timeout, signal, resolve, reject, decode);
    }
  }

  #hold(footprint, op, key, value, number, extra, timeout, signal, resolve, reject, decode) {
    const send = (left, abort, fail) => this.#send(op, key, value, number, extra, left, abort, resolve, fail, decode);
    this.#sendAfterUpdates(footprint, { size: key.length + value.length, timeout, signal, strictWaitMs: this.#batch.timeout }, send, reject);
  }

  // A guest leaves a copy with its host, so that the call is not lost if the guest ends first.
  #sendAfterUpdates(footprint, limits, send, reject) {
    let deposit;
    const start = (left) => {
      const add = () => send(left, limits.signal, reject);
      return deposit === undefined ? add() : deposit.redeem(add);
    };
    this.#running.updates.hold(footprint, limits, start, (error) => reject(deposit === undefined ? error : deposit.withdraw(error)));
    try {
      deposit = this.#batch.deposit?.(() => send(limits.timeout, undefined, toNothing));
    } catch {
      // The request is too large. It fails in the same way when it is sent.
    }
  }

  #send(op, key, value, number, extra, timeout, signal, resolve, reject, decode) {
    const batch = this.#batch;
    const size = key === '' ? 0 : batch.text(key);
    const valueSize = typeof value === 'string' ? batch.text(value) : batch.bytes(value);
    if (signal === undefined) {
      batch.add(op, this.#project, timeout, size, valueSize, number, extra, resolve, reject, decode);
      return;
    }
    addAbortable(batch, signal, resolve, reject, (done, failed) =>
      batch.add(op, this.#project, timeout, size, valueSize, number, extra, done, failed, decode),
    );
  }

  #requestPieces(op, n, write, commandsOf, options, resolve, reject, decode, extra = 0) {
    this.#confirmOrder();
    const given = optionsOf(options);
    const timeout = given === null ? this.#timeout : check.timeout(given.timeout) || this.#timeout;
    const signal = given === null ? undefined : check.signal(given.signal);
    const footprint = this.#running.isIdle ? undefined : this.#precede(commandsOf());
    if (footprint === undefined) {
      this.#sendPieces(op, n, write, timeout, signal, resolve, reject, decode, extra);
      return;
    }
    const { size, replay } = record(write);
    const send = (left, abort, fail) => this.#sendPieces(op, n, replay, left, abort, resolve, fail, decode, extra);
    this.#sendAfterUpdates(footprint, { size, timeout, signal, strictWaitMs: this.#batch.timeout }, send, reject);
  }

  #sendPieces(op, n, write, timeout, signal, resolve, reject, decode, extra) {
    const batch = this.#batch;
    write(batch);
    const add = (done, failed) => batch.add(op, this.#project, timeout, n, 0, 0, extra, done, failed, decode);
    if (signal === undefined) {
      add(resolve, reject);
    } else {
      addAbortable(batch, signal, resolve, reject, add);
    }
  }
}

const bindMethods = methodBinder(Kv);

// A caller may change its buffers and arrays as soon as the call has returned, even if the request has to wait.
const keep = (content) => (typeof content === 'string' ? content : copy(content));

function record(write) {
  const parts = [];
  write({ piece: (content) => parts.push(keep(content)), number: (count) => parts.push(count) });
  return {
    size: parts.reduce((sum, part) => sum + (part.length ?? 0), 0),
    replay: (batch) => parts.forEach((part) => (typeof part === 'number' ? batch.number(part) : batch.piece(part))),
  };
}

// Settles when the answer comes or the signal aborts, whichever is first. An aborted write may be
// carried out all the same.
function addAbortable(batch, signal, resolve, reject, add) {
  let id = -1;
  const forget = onAbort(signal, () => {
    if (id >= 0) {
      batch.abandon(id, signal.reason);
    }
    reject(signal.reason);
  });
  const behind = (settle) => (value) => {
    forget();
    settle(value);
  };
  id = add(behind(resolve), behind(reject));
}

function commandWords(words) {
  if (!Array.isArray(words) || words.length === 0) {
    throw new TypeError('a command must be a non-empty array');
  }
  return Array.from(words, (word) => {
    if (typeof word !== 'string' && typeof word !== 'number') {
      throw new TypeError(`command arguments must be strings or numbers, not ${check.describe(word)}`);
    }
    return String(word);
  });
}

module.exports = { addAbortable, commandWords, Kv, toUsage };
