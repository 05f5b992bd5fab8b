// A storage adapter for Keyv 5 and 6.
//
// What Keyv does on its own account is kept away from the data: it deletes a key whose envelope says
// that it has expired, by the reader's clock, and so may delete what somebody has just written there. Here
// expiry is the store's own, and envelopes come back without it.
'use strict';

require('./bundle.js');
const { isUtf8 } = require('node:buffer');
const { EventEmitter } = require('node:events');
const check = require('./check.js');
const { nearest, refuseUnknown } = require('./options.js');
const { redact } = require('./redact.js');
const { connect } = require('./connect.js');
const { argumentFilter, declareMethods, INDEXED, resolves, returns, withSignature } = require('./signatures.js');

const PAGE = 1000;
const EXPIRES = /,?"expires":(\d+|null)\}$/; // the end of what JSON serializers make of an envelope
const KINDS = ['prefixes', 'projects'];
const FORMATS = ['keyv', 'kv'];
const OPTIONS = [
  'store', 'connection', 'namespaces', 'project', 'token', 'tokens', 'format', 'consistency', 'timeout', 'create',
];
const CREATE_OPTIONS = ['connection', 'namespace', 'token', 'tokens', 'consistency', 'timeout', 'create'];

// The cluster alone knows what has expired, whatever the clock here. Only where a test has put another Date in
// the place of the real one, to move time on, its time counts as well.
const RealDate = Date;
const isPast = (expires) => globalThis.Date !== RealDate && globalThis.Date.now() > expires;

// An envelope without the time at which it expires. A text that is not such an envelope stays as it is.
function open(text) {
  const match = text.startsWith('{') ? EXPIRES.exec(text) : null;
  if (match === null) {
    return text;
  }
  return match[1] !== 'null' && isPast(Number(match[1])) ? undefined : `${text.slice(0, match.index)}}`;
}

// How the values of a format are written and read: to an argument of kv.set(), and back to what Keyv
// wants, undefined when there is none.
const formats = {
  keyv: {
    set: 'setText',
    setMany: 'setManyText',
    get: 'getText',
    getMany: 'getManyText',
    encode(value) {
      if (typeof value !== 'string') {
        throw new TypeError("the serializer must return strings; to store values without a serializer, use format: 'kv'");
      }
      return value;
    },
    decode: (stored) => (stored === null ? undefined : open(stored)),
  },
  kv: {
    set: 'set',
    setMany: 'setMany',
    get: 'getVersioned', // tells a stored null from a missing key
    getMany: 'getMany',
    encode(envelope) {
      if (envelope === null || typeof envelope !== 'object' || !('value' in envelope)) {
        throw new TypeError("format 'kv' requires a Keyv without a serializer; use createKeyv()");
      }
      return envelope.value;
    },
    decode: (versioned) => (versioned === null ? undefined : { value: versioned.value }),
  },
};

const constructorArguments = argumentFilter('KeyvInvoke', returns('options'));

class KeyvInvoke extends EventEmitter {
  static {
    declareMethods(this, {
      get: resolves('key', INDEXED),
      getMany: resolves('keys', INDEXED),
      set: resolves('key, value, ttl?'),
      setMany: resolves('entries'),
      delete: resolves('key', INDEXED),
      deleteMany: resolves('keys', INDEXED),
      has: resolves('key', INDEXED),
      hasMany: resolves('keys', INDEXED),
      clear: resolves(''),
    });
  }

  #options;
  #connection = null; // promise of a store that is our own
  #namespaces = new Set(); // all that Keyv has named, of one or several Keyv objects
  #namespace;
  #direct = false; // Keyv 6: bare keys, and times of expiry instead of times to live
  #hasNameless = false; // Keyv 6: one without a namespace uses it
  #prefixed = false; // a Keyv 5 has used it
  #isNew = false; // the namespace was set, and no Keyv has taken its iterator since
  #iterators = 0; // that were taken

  constructor(...args) {
    super();
    const [options] = constructorArguments(args);
    refuseUnknown('KeyvInvoke', options ?? {}, OPTIONS);
    const {
      store, connection, namespaces = 'prefixes', project = 'default', token, tokens, format = 'keyv',
      consistency, timeout, create,
    } = options ?? {};
    if ((store === undefined) === (connection === undefined)) {
      throw new TypeError('KeyvInvoke needs exactly one of the options store (the result of connect()) and connection (options for connect())');
    }
    if (!KINDS.includes(namespaces) || !FORMATS.includes(format)) {
      throw new TypeError(`namespaces must be one of ${KINDS.join(', ')}, and format must be one of ${FORMATS.join(', ')}`);
    }
    this.#options = { store, connection, namespaces, project, token, tokens, format, consistency, timeout, create };
    // Keyv 5 offers its iterator only for the dialects that it knows.
    this.opts = { dialect: 'redis', url: '', namespaces, project, format };
  }

  // Keyv 6 asks for it, to learn that set() takes a time of expiry.
  get capabilities() {
    if (this.#prefixed) {
      throw new Error('this adapter is in use by Keyv 5: create a separate adapter for Keyv 6');
    }
    // One that came before and has named none would share the namespace of the next.
    this.#hasNameless ||= this.#direct && this.#namespace === undefined;
    this.#direct = true;
    return { expires: true };
  }

  // None when several Keyv objects share the adapter.
  get namespace() {
    return this.#isShared() ? undefined : this.#namespace;
  }

  #isShared() {
    return !this.#direct && this.#iterators > 1 && this.#namespaces.size > 1;
  }

  set namespace(namespace) {
    const given = namespace === undefined || namespace === null || namespace === '' ? undefined : String(namespace);
    const changes = given !== undefined && this.#namespaces.size > 0 && !this.#namespaces.has(given);
    const isTaken = changes || (given !== undefined && this.#hasNameless);
    if (isTaken && this.#direct && this.#options.namespaces === 'projects') {
      const what = this.#hasNameless ? 'a Keyv without namespace' : `the project ${this.#namespace}`;
      throw new Error(redact(`this adapter is in use for ${what}: create a separate adapter for ${given}`));
    }
    this.#checkPrefix(given);
    this.#namespace = given;
    this.#isNew = true;
    if (given !== undefined) {
      this.#namespaces.add(given);
    }
  }

  // Keyv 5 puts the namespace before the key: a's key b:c would be c of the project a:b.
  #checkPrefix(given) {
    if (given === undefined || this.#direct || this.#options.namespaces !== 'projects') {
      return;
    }
    for (const other of this.#namespaces) {
      if (other.startsWith(`${given}:`) || given.startsWith(`${other}:`)) {
        throw new Error(`keys of the projects ${other} and ${given} cannot be told apart because their Keyv prefixes overlap: give each its own adapter`);
      }
    }
  }

  // --- Keyv's interface ----------------------------------------------------------------------------

  async get(key) {
    const { kv, name } = await this.#find(key);
    return this.#format.decode(await kv[this.#format.get](name));
  }

  async getMany(keys) {
    if (keys.length === 0) {
      return [];
    }
    if (this.#options.format === 'kv') {
      return Promise.all(keys.map((key) => this.get(key)));
    }
    const { kv, names } = await this.#findAll(keys);
    return (await kv.getManyText(names)).map(this.#format.decode);
  }

  async set(key, value, limit) {
    const { kv, name } = await this.#find(key);
    const ttl = this.#ttl(limit);
    if (ttl < 0) {
      await kv.delete(name);
    } else {
      await kv[this.#format.set](name, this.#format.encode(value), ttl);
    }
    return true;
  }

  // In one step: all or none.
  async setMany(entries) {
    if (entries.length === 0) {
      return [];
    }
    const { kv, names } = await this.#findAll(entries.map(({ key }) => key));
    const triples = entries.map(({ value, ttl, expires }, i) => [
      names[i],
      this.#format.encode(value),
      this.#ttl(this.#direct ? expires : ttl),
    ]);
    const dead = triples.filter(([, , ttl]) => ttl < 0).map(([name]) => name);
    await kv[this.#format.setMany](triples.filter(([, , ttl]) => ttl >= 0));
    await kv.deleteMany(dead);
    return entries.map(() => true);
  }

  async delete(key) {
    const { kv, name } = await this.#find(key);
    return kv.delete(name);
  }

  async deleteMany(keys) {
    if (this.#direct) {
      return Promise.all(keys.map((key) => this.delete(key)));
    }
    if (keys.length === 0) {
      return false;
    }
    const { kv, names } = await this.#findAll(keys);
    return (await kv.deleteMany(names)) > 0;
  }

  async has(key) {
    const { kv, name } = await this.#find(key);
    return kv.has(name);
  }

  async hasMany(keys) {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  // All keys of the namespace: of its project in one step, of a prefix in several.
  async clear() {
    if (!this.#direct && this.#namespaces.size > 1) {
      throw new Error(
        'this adapter is shared by Keyv objects of several namespaces and cannot know which one is cleared: ' +
          'give each its own adapter (adapters can share a store)',
      );
    }
    const { kv, prefix } = await this.#scope(this.#namespace);
    if (prefix === '') {
      await kv.clear();
      return;
    }
    let names = [];
    for await (const name of kv.list(prefix)) {
      names.push(name);
      if (names.length === PAGE) {
        await kv.deleteMany(names);
        names = [];
      }
    }
    await kv.deleteMany(names);
  }

  // Each Keyv 5 takes its iterator once, right after it has set its namespace, and later calls it with the
  // adapter's, which may be another one's by then: so this one remembers whose it is.
  get iterator() {
    const own = this.#namespace;
    this.#iterators += this.#isNew ? 1 : 0;
    this.#isNew = false;
    return withSignature('iterator', returns('namespace?'), (namespace) => this.#iterate(namespace ?? this.#iteratedBy(own)));
  }

  #iteratedBy(own) {
    if (!this.#isShared()) {
      return this.#namespace;
    }
    if (this.#isNew) {
      throw new Error('cannot iterate, because a Keyv object that shares this adapter has changed its namespace: give each its own adapter');
    }
    return own;
  }

  async *#iterate(namespace) {
    const { kv, prefix, shown } = await this.#scope(namespace);
    const seen = new Set(); // a list may tell a key twice
    let names = [];
    for await (const name of kv.list(prefix)) {
      if (!seen.has(name)) {
        seen.add(name);
        names.push(name);
      }
      if (names.length === PAGE) {
        yield* this.#entries(kv, names, prefix, shown);
        names = [];
      }
    }
    yield* this.#entries(kv, names, prefix, shown);
  }

  // A project can also hold collections, queues and raw bytes. They are not entries of Keyv, so they read as missing.
  async #getListed(kv, name) {
    try {
      const stored = await kv[this.#format.get](name);
      const mayBeBytes = typeof stored === 'string' && stored.includes('\ufffd');
      return mayBeBytes && !isUtf8((await kv.getBytes(name)) ?? Buffer.alloc(0)) ? null : stored;
    } catch (error) {
      if (error.code === 'WRONG_TYPE' || error.code === 'NOT_JSON') {
        return null;
      }
      throw error;
    }
  }

  async *#entries(kv, names, prefix, shown) {
    const values = await Promise.all(names.map((name) => this.#getListed(kv, name)));
    for (const [i, name] of names.entries()) {
      const value = this.#format.decode(values[i]);
      if (value !== undefined) {
        yield [shown + name.slice(prefix.length), value];
      }
    }
  }

  // Closes the connection if it is the adapter's own.
  async disconnect() {
    const connection = this.#connection;
    this.#connection = null;
    if (connection !== null) {
      const store = await connection.catch(() => null);
      await store?.close();
    }
    this.emit('disconnect');
  }

  // --- where keys are --------------------------------------------------------------------------------

  get #format() {
    return formats[this.#options.format];
  }

  // Milliseconds to live, 0 for ever; below 0: expired already.
  #ttl(limit) {
    if (limit === undefined || limit === null || (!this.#direct && limit === 0)) {
      return 0;
    }
    if (!this.#direct) {
      return limit < 0 ? -1 : check.ttl(limit);
    }
    const left = limit - Date.now();
    return left > 0 ? left : -1;
  }

  async #store() {
    if (this.#options.store !== undefined) {
      return this.#options.store;
    }
    if (this.#connection === null) {
      const connection = connect(this.#options.connection);
      this.#connection = connection;
      connection.catch(() => {
        if (this.#connection === connection) {
          this.#connection = null; // the next call tries again
        }
      });
    }
    return this.#connection;
  }

  async #project(name) {
    const { token, tokens, consistency, timeout, create } = this.#options;
    const store = await this.#store();
    const options = { consistency, timeout, create, token: tokens === undefined ? token : await tokens(name) };
    return store.project(name, options);
  }

  // Where a namespace is: `prefix` of its keys in the project, `shown` before them for Keyv.
  async #scope(namespace) {
    const shown = namespace === undefined || this.#direct ? '' : `${namespace}:`;
    if (this.#options.namespaces === 'prefixes') {
      const prefix = namespace === undefined ? '' : `${namespace}:`;
      return { kv: await this.#project(this.#options.project), prefix, shown };
    }
    if (namespace === undefined) {
      throw new Error('Keyv needs a namespace, because this adapter maps namespaces to projects');
    }
    return { kv: await this.#project(namespace), prefix: '', shown };
  }

  // Keyv 5 puts its namespace before the key, which tells one from the other where several share the
  // adapter; Keyv 6 hands bare keys.
  #namespaceOf(key) {
    if (this.#direct) {
      return this.#namespace;
    }
    this.#prefixed = true;
    let found;
    for (const namespace of this.#namespaces) {
      if (key.startsWith(`${namespace}:`) && namespace.length >= (found?.length ?? 0)) {
        found = namespace;
      }
    }
    return found;
  }

  async #find(key) {
    const namespace = this.#namespaceOf(key);
    const { kv, prefix, shown } = await this.#scope(namespace);
    return { kv, name: prefix + key.slice(shown.length) };
  }

  async #findAll(keys) {
    const places = await Promise.all(keys.map((key) => this.#find(key)));
    const [{ kv }] = places;
    if (places.some((place) => place.kv !== kv)) {
      throw new Error('keys of several projects cannot be used in one call; each Keyv namespace is a project here');
    }
    return { kv, names: places.map(({ name }) => name) };
  }
}

// A Keyv over a project, as the execution service makes one for each: its values are those that the
// global `kv` of the project's functions sees, and a write that fails is an error.
function createKeyv({ store, connection, namespace, token, tokens, consistency, timeout, create, Keyv, ...options }) {
  // The others are Keyv's, and those of any class that takes its place.
  for (const name of Object.keys(options)) {
    const meant = nearest(name, CREATE_OPTIONS, 2);
    if (meant !== undefined) {
      throw new TypeError(`createKeyv() has no option ${name}; did you mean ${meant}?`);
    }
  }
  if (typeof namespace !== 'string' || namespace === '') {
    throw new TypeError('createKeyv() needs the name of the project as namespace');
  }
  // Keyv would ignore these options of the adapter.
  if ((options.project ?? namespace) !== namespace || (options.format ?? 'kv') !== 'kv') {
    throw new TypeError("createKeyv() uses the namespace as the project, and the format 'kv'; use KeyvInvoke for other settings");
  }
  const Class = Keyv ?? require('keyv').Keyv;
  const adapter = new KeyvInvoke({
    store, connection, token, tokens, consistency, timeout, create, namespaces: 'projects', format: 'kv',
  });
  return new Class({
    throwOnErrors: true,
    ...options,
    store: adapter,
    namespace,
    serialize: undefined, // Keyv 5
    deserialize: undefined,
    serialization: false, // Keyv 6
  });
}

module.exports = { createKeyv: withSignature('createKeyv', returns('options', INDEXED), createKeyv), default: KeyvInvoke, KeyvInvoke };
