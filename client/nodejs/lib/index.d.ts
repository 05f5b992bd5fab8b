export { createMemoryKv, MemoryKv, MemoryKvOptions } from './memory.js';

declare global {
  // As the library `esnext.disposable` has it, for programs that compile without that one.
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

/** A value that JSON can express. */
export type Json = string | number | boolean | null | Json[] | { [name: string]: Json };

/**
 * What `kv.set` is for: all that `JSON.stringify` makes a text of, and `kv.get` gives what `JSON.parse` makes of
 * that. So a Date comes back as a text, and an Error, or a Map or Set deep inside, as `{}`: store
 * `error.message`, `[...map]`, `[...set]`. For bytes there is `kv.setBytes`.
 *
 * Not among it: `undefined`, functions, symbols and bigints, which are refused; and a Map, Set or promise, which
 * would be `{}`. Where a value may be one of those, editors show the call as deprecated.
 */
export type Storable = Plain | { toJSON(): unknown };

type Plain = string | number | boolean | null | { toJSON(): unknown; readonly BYTES_PER_ELEMENT?: never } | StorableObject;

interface StorableObject {
  readonly [Symbol.hasInstance]?: never;
  readonly [Symbol.toStringTag]?: never;
  readonly [name: string]: any;
}

/** What has, or may have, no JSON form, or one without its content. Of values whose type nobody knows: never. */
type Doubtful<T> = unknown extends T ? never : [Exclude<T, Plain>] extends [never] ? never : T;

/** Milliseconds from now; 0, null and Infinity: for ever. */
type Ttl = number | null;

export interface CallOptions {
  /** Milliseconds until the call fails at the latest; default: the project's, else the store's. */
  timeout?: number;
  /** Ends the wait, not the request: an aborted write may be carried out all the same. */
  signal?: AbortSignal;
}

export interface SetOptions extends CallOptions {
  /** When the key expires, as a Date or in milliseconds of Unix time, by the cluster's clock. */
  expiresAt?: Date | number | null;
  /** Only when the key is missing; set() then resolves to whether it was stored. */
  ifMissing?: boolean;
  /** Only when the key is there; set() then resolves to whether it was stored. */
  ifExists?: boolean;
  /** Leaves the key's expiry as it is. */
  keepTtl?: boolean;
}

type PlainSetOptions = SetOptions & { ifMissing?: false; ifExists?: false };
type ConditionalSetOptions = SetOptions & ({ ifMissing: true } | { ifExists: true });
type Bytes = ArrayBufferView | ArrayBuffer;

export interface ListOptions extends CallOptions {
  /** Where to go on: `cursor` of an earlier list. */
  cursor?: string | null;
  /** How many keys at most. */
  limit?: number;
}

/**
 * With any of these the list is in the order of the keys, by the bytes of their UTF-8. A key that is there all the time
 * comes once.
 */
export interface OrderedListOptions extends ListOptions {
  /** The first key, whether it is there or not. */
  start?: string;
  /** The end: the first key that is not in the list any more. */
  end?: string;
  /** The last key first. */
  reverse?: boolean;
}

/** What a commit() did: all, or nothing because a check did not hold. */
export type CommitResult =
  | {
      ok: true;
      /** Of each key that was written, its version now; 0 when it is missing. */
      versions: Map<string, number>;
      /** What get() read; null where the key is missing. */
      entries: Map<string, Versioned<any> | null>;
    }
  | {
      ok: false;
      /** The key, or lock, of the first check that does not hold. */
      failed: string;
      versions: Map<string, number>;
      entries: Map<string, Versioned<any> | null>;
    };

/**
 * Checks, reads and writes of several keys, 1000 at most: all happen, once, or none does, also where a quota or a type
 * is in the way of one. Checks see the keys as they were; every other part sees what those before it did.
 */
export interface Atomic {
  /** Holds while the key has this version, 0: while it is missing. */
  check(key: string, version: number): this;
  /** Holds while the lock is held. */
  check(lock: Lock): this;
  /** Reads value and version, into `entries`. */
  get(key: string): this;
  set(key: string, value: unknown, ttl?: Ttl, options?: { expiresAt?: Date | number | null; keepTtl?: boolean }): this;
  /** Adds to a whole number, 0 when the key is missing. */
  sum(key: string, by: number): this;
  delete(key: string): this;
  expire(key: string, ttl: number): this;
  persist(key: string): this;
  commit(options?: CallOptions): Promise<CommitResult>;
}

export interface LockOptions extends CallOptions {
  /** Milliseconds until it ends by itself when this process dies; default 30,000, at least 100. */
  ttl?: number;
  /** Milliseconds to wait for the lock; 0 fails at once. Only an explicit `timeout` shortens it. Default: the timeout. */
  wait?: number;
}

/** Held until unlock(), the end of an `await using` block, or until `signal` tells that it is lost. */
export interface Lock {
  readonly name: string;
  /** Greater than that of every holder before: other systems can refuse whoever comes with a smaller one. */
  readonly number: number;
  /** Aborts with LOCK_LOST when somebody else may hold the lock. */
  readonly signal: AbortSignal;
  /** Whether it was held until then. */
  unlock(): Promise<boolean>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface Usage {
  keys: number;
  usedBytes: number;
  quotaBytes: number;
  shard: number;
  /** Number of the node that leads the shard, 0 when unknown. */
  leader: number;
}

export interface Versioned<T> {
  value: T;
  version: number;
}

/**
 * Keys of a project, in no order unless options ask for it, or [key, value]; a key that is there all the time comes at least once. Where a value
 * is not JSON, that step fails with NOT_JSON, and the next one goes on behind it.
 */
export interface KeyList<Item = string> extends AsyncIterableIterator<Item> {
  /** Resumes the list; null at the end. An unordered list that was left early repeats the keys of its last page. */
  readonly cursor: string | null;
}

export type WatchEvent =
  | {
      type: 'change';
      /** 'set', 'del', 'expired', 'expire', 'persist', 'clear' (of all keys; `key` is empty), ... */
      kind: string;
      key: string;
      index: number;
    }
  | { type: 'ready' | 'progress' | 'gap'; index: number };

export interface Watch extends AsyncIterableIterator<WatchEvent> {
  close(): void;
}

type Gone = { value: null; version: 0 };

/**
 * With `values`, what the key holds when the change is told, which may be newer than the change: its `version` is
 * above the event's `index` then. null when the key is gone.
 */
export type ValuedWatchEvent<T = any> =
  | (Extract<WatchEvent, { type: 'change' }> & (Versioned<T> | Gone))
  | Exclude<WatchEvent, { type: 'change' }>;

/** Where a value is not JSON, that step fails with NOT_JSON, and the next one goes on behind it. */
export interface ValuedWatch<T = any> extends AsyncIterableIterator<ValuedWatchEvent<T>> {
  close(): void;
}

/** A key with its value and version: null and 0 when it is missing. */
export type VersionedEntry<T = any> = { key: string } & (Versioned<T> | Gone);

/** The entries of some keys, in their order: at once, and whenever one of them has changed. */
export interface EntryWatch<T = any> extends AsyncIterableIterator<VersionedEntry<T>[]> {
  close(): void;
}

type Entry = readonly [key: string, value: unknown, ttl?: Ttl];

/** The keys of one project. Get it from store.project(). Its methods may be passed on: `keys.map(kv.get)`. */
export interface Kv {
  readonly name: string;

  /** The value, or null when the key is missing or has expired. */
  get<T = any>(key: string): Promise<T | null>;
  get<T = any>(key: string, options?: CallOptions): Promise<T | null>;
  /** `ttl` in milliseconds; without it, or with 0, null or Infinity, the key does not expire. */
  set(key: string, value: Plain, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  /** @deprecated The value has, or may have, no JSON form: it is refused, or loses its content. See `Storable`. */
  set<T>(key: string, value: Doubtful<T>, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  set<T>(key: string, value: T, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  set<T>(key: string, value: T, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  set(key: string, value: unknown, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  has(key: string): Promise<boolean>;
  has(key: string, options?: CallOptions): Promise<boolean>;
  /** Whether the key was there. */
  delete(key: string): Promise<boolean>;
  delete(key: string, options?: CallOptions): Promise<boolean>;
  /** Deletes all keys of the project, in one step. */
  clear(options?: CallOptions): Promise<void>;

  /** Values in the order of the keys, in one step; at most 32,000. */
  getMany<T = any>(keys: readonly string[], options?: CallOptions): Promise<(T | null)[]>;
  /**
   * In one step, of at most 32,000 entries, 10,000 if one has a ttl. All or none; with a ttl among them, those
   * that the quota has room for.
   */
  setMany(
    entries: Iterable<Entry> | { readonly [key: string]: unknown },
    options?: CallOptions,
  ): Promise<void>;
  /** How many of the keys were there. */
  deleteMany(keys: readonly string[], options?: CallOptions): Promise<number>;

  /** Values as the bytes that are stored, UTF-8: those of other clients, which need not be JSON. */
  getText(key: string): Promise<string | null>;
  getText(key: string, options?: CallOptions): Promise<string | null>;
  setText(key: string, value: string, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  setText(key: string, value: string, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  setText(key: string, value: string, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  /** Values as bytes, whatever they are. */
  getBytes(key: string): Promise<Buffer | null>;
  getBytes(key: string, options?: CallOptions): Promise<Buffer | null>;
  setBytes(key: string, value: Bytes, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  setBytes(key: string, value: Bytes, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  setBytes(key: string, value: Bytes, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  /** The bytes of a value, piece by piece, which are those of one moment; null when the key is missing. */
  getStream(key: string): Promise<ReadableStream<Uint8Array> | null>;
  getStream(key: string, options?: CallOptions): Promise<ReadableStream<Uint8Array> | null>;
  /**
   * Stores what a stream or another iterable gives, in one step at its end. Until then the quota counts both values.
   * The timeout is that of each piece.
   */
  setStream(key: string, source: AsyncIterable<Bytes | string> | Iterable<Bytes | string>, ttl?: Ttl, options?: CallOptions): Promise<void>;
  getManyText(keys: readonly string[], options?: CallOptions): Promise<(string | null)[]>;
  setManyText(
    entries: Iterable<readonly [key: string, value: string, ttl?: Ttl]> | { readonly [key: string]: string },
    options?: CallOptions,
  ): Promise<void>;

  /**
   * Stores what `change` makes of the value (null: missing) and resolves to it. If others write the key
   * meanwhile, `change` is called again, with theirs. The key keeps its time to live, unless a `ttl` is given.
   */
  update<T = any, R extends Storable = T extends Storable ? T : Storable>(
    key: string,
    change: (value: T | null) => R | Promise<R>,
    ttl?: Ttl,
    options?: CallOptions,
  ): Promise<R>;
  /** @deprecated The function makes something else than it is given: name both types, `update<Old, New>()`. */
  update<T>(
    key: string,
    change: (value: T | null) => Storable | Promise<Storable>,
    ttl?: Ttl,
    options?: CallOptions,
  ): Promise<Storable>;

  /** Several keys in one step: `const { ok } = await kv.atomic().check('stock', 412).sum('stock', -1).commit()`. */
  atomic(): Atomic;
  /**
   * Takes a lock, which is renewed while it is held. Callers wait in order of arrival and fail with LOCKED when `wait`
   * or the timeout runs out. `name` is a key, which expires.
   */
  lock(name: string, options?: LockOptions): Promise<Lock>;

  /** Adds to a number, 0 when the key is missing; the sum, as a bigint from 2^53 on. */
  incr(key: string, by?: number, options?: CallOptions): Promise<number | bigint>;
  /** Value and version, for cas(); null when the key is missing. */
  getVersioned<T = any>(key: string, options?: CallOptions): Promise<Versioned<T> | null>;
  /** Stores only while the key's version is `version`, 0 for a missing key; whether it did. */
  cas(key: string, version: number, value: Plain, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  /** @deprecated The value has, or may have, no JSON form: it is refused, or loses its content. See `Storable`. */
  cas<T>(key: string, version: number, value: Doubtful<T>, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  cas<T>(key: string, version: number, value: T, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  casDelete(key: string, version: number, options?: CallOptions): Promise<boolean>;

  /** Milliseconds until the key expires, Infinity when never, null when it is missing. */
  ttl(key: string): Promise<number | null>;
  ttl(key: string, options?: CallOptions): Promise<number | null>;
  /** Has the key live for so many milliseconds from now on, whatever its value; whether it was there. */
  expire(key: string, ttl: number, options?: CallOptions): Promise<boolean>;
  /** Has the key live for ever; whether it was there and had a time to live. */
  persist(key: string): Promise<boolean>;
  persist(key: string, options?: CallOptions): Promise<boolean>;
  usage(options?: CallOptions): Promise<Usage>;
  /** With `values` pairs of key and value. */
  list<T = any>(prefix: string | undefined, options: OrderedListOptions & { values: true }): KeyList<[key: string, value: T]>;
  list(prefix?: string, options?: OrderedListOptions & { values?: false }): KeyList;
  /** The latest entries of some keys, 1000 at most. Who reads slowly misses what lay in between. */
  watch<T = any>(keys: readonly string[], options?: { signal?: AbortSignal }): EntryWatch<T>;
  /** With `values`, changes bring what the key holds. */
  watch<T = any>(prefix: string | undefined, options: { from?: number; signal?: AbortSignal; values: true }): ValuedWatch<T>;
  /** Changes of the keys with a prefix, from now on or behind the index `from`. */
  watch(prefix?: string, options?: { from?: number; signal?: AbortSignal }): Watch;
  /** Any command on the project's keys, and what the server answers. */
  command(words: readonly (string | number)[], options?: CallOptions): Promise<any>;
}

/**
 * The keys of a project with `{ values: 'rich' }`: a Date, Map, Set, Uint8Array or Buffer, a bigint, NaN, infinities,
 * and undefined within a value come back as they were. Functions, symbols, cycles, errors and promises are refused.
 */
export interface RichKv extends Omit<Kv, 'set' | 'cas' | 'update'> {
  set(key: string, value: unknown, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  set(key: string, value: unknown, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  set(key: string, value: unknown, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  cas(key: string, version: number, value: unknown, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  update<T = any, R = T>(
    key: string,
    change: (value: T | null) => R | Promise<R>,
    ttl?: Ttl,
    options?: CallOptions,
  ): Promise<R>;
}

export interface ProjectOptions {
  token?: string | null;
  /** Default: linearizable. */
  consistency?: 'linearizable' | 'session' | 'eventual';
  /** For eventual reads: how old, in milliseconds, what they see may be; 0: no bound. */
  maxStale?: number;
  /** Deadline of calls that name none, in milliseconds. */
  timeout?: number;
  /** How set() stores values: as JSON, or 'rich', so that they come back as they were. Each reads both. */
  values?: 'json' | 'rich';
}

export interface ConnectOptions {
  /** HOST, HOST:PORT, or redis:// and rediss:// URLs. */
  nodes: readonly string[] | string;
  /** 'service' or 'admin', with its secret: a credential for all projects. */
  user?: string;
  secret?: string;
  /** TLS to all nodes. The files are PEM. */
  tls?: boolean | { ca?: string; servername?: string; cert?: string; key?: string };
  /** Deadline of calls that name none; default 5000 ms. */
  timeout?: number;
  /** For one connection; default 2000 ms. */
  connectTimeout?: number;
  probeInterval?: number;
  stallTimeout?: number;
  topologyInterval?: number;
  /** Bounds of requests under way; beyond them: BUSY. Default 100,000 and 256 MiB. */
  maxRequests?: number;
  maxBytes?: number;
  maxReply?: number;
  /** Numbers writes, so that each is carried out once; default true. */
  exactlyOnce?: boolean;
}

export interface StoreEvents {
  /** There is a connection to a node. */
  connect: [event: { node: string }];
  /** There is none any more. Calls go to other nodes. */
  disconnect: [event: { node: string; reason: string }];
  /** Another node leads a shard, or none is known that does. */
  leader: [event: { shard: number; node: string | null }];
}

export interface Store {
  readonly closed: boolean;
  /** What happens behind connect(), as with every EventEmitter. */
  on<Name extends keyof StoreEvents>(name: Name, listener: (...event: StoreEvents[Name]) => void): this;
  once<Name extends keyof StoreEvents>(name: Name, listener: (...event: StoreEvents[Name]) => void): this;
  off<Name extends keyof StoreEvents>(name: Name, listener: (...event: StoreEvents[Name]) => void): this;
  project(name: string, options: ProjectOptions & { values: 'rich' }): RichKv;
  project(name: string, options?: ProjectOptions): Kv;
  ping(options?: CallOptions): Promise<void>;
  /** A command that concerns a node or the cluster: INFO, CLUSTER ..., PROJECT ... */
  command(words: readonly (string | number)[], options?: CallOptions & { node?: string }): Promise<any>;
  /** Ends what is under way, with CLOSED, or UNKNOWN_OUTCOME for writes that had been sent. */
  close(): Promise<void>;
  /** `await using store = await connect(...)` closes it at the end of the block. */
  [Symbol.asyncDispose](): Promise<void>;
}

export type ErrorCode =
  | 'INVALID'
  | 'NO_MEMORY'
  | 'BUSY'
  | 'CLOSED'
  | 'FORKED'
  | 'TIMEOUT'
  | 'UNREACHABLE'
  | 'TLS'
  | 'PROTOCOL'
  | 'NO_LEADER'
  | 'AUTH'
  | 'PERMISSION'
  | 'QUOTA'
  | 'TOO_BIG'
  | 'NO_SPACE'
  | 'STALE'
  | 'REFUSED'
  | 'NOT_JSON'
  | 'CHANGED'
  | 'LOCKED'
  | 'LOCK_LOST'
  | 'UNSUPPORTED'
  | 'UNKNOWN_OUTCOME';

export class KvError extends Error {
  readonly code: ErrorCode;
  /** The server's stable reason code, if any. For AUTH it distinguishes 'no_project' from 'wrong_credential'. */
  readonly reason?: string;
  /** NOT_JSON: whose values those are. */
  readonly keys?: readonly string[];
  /** The same call may succeed later, and is not carried out twice then. */
  readonly retryable: boolean;
  /** 'unknown': a write may have been carried out. */
  readonly outcome: 'not-done' | 'unknown';
}

/** Resolves when a node has answered. */
export function connect(options: ConnectOptions | readonly string[] | string): Promise<Store>;

/** Of the C library. */
export const version: string;
