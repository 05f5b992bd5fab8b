export { createMemoryKv, MemoryKv, MemoryKvOptions } from './memory.js';

declare global {
  // Declared for programs that compile without the `esnext.disposable` library.
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

/** JSON can express these values, so they need no `{ values: 'rich' }`. */
export type Json = string | number | boolean | null | Json[] | { [name: string]: Json };

/**
 * `kv.set` serializes such a value with `JSON.stringify`. `kv.get` parses it with `JSON.parse`, so a Date comes
 * back as a string, and an Error or a nested Map or Set as `{}`. Store `error.message`, `[...map]` or `[...set]`
 * instead, and use `kv.setBytes` for binary data.
 *
 * The type excludes `undefined`, functions, symbols and bigints, which are rejected, and a Map, Set or promise,
 * which would become `{}`. Editors mark a call as deprecated if its value may have one of these types.
 */
export type Storable = Plain | { toJSON(): unknown };

type Plain = string | number | boolean | null | { toJSON(): unknown; readonly BYTES_PER_ELEMENT?: never } | StorableObject;

interface StorableObject {
  readonly [Symbol.hasInstance]?: never;
  readonly [Symbol.toStringTag]?: never;
  readonly [name: string]: any;
}

/** Matches types that JSON may reject or serialize without their content. Resolves to never for unknown types. */
type Doubtful<T> = unknown extends T ? never : [Exclude<T, Plain>] extends [never] ? never : T;

/** A time to live is in milliseconds. 0, null and Infinity mean no expiry. */
type Ttl = number | null;

export interface CallOptions {
  /** The call fails after this many milliseconds. The default is the project's timeout, or else the store's. */
  timeout?: number;
  /** Stops waiting but does not cancel the request, so an aborted write may still be applied. */
  signal?: AbortSignal;
}

export interface SetOptions extends CallOptions {
  /** Expires the key at this Date or Unix time in milliseconds, by the cluster's clock. */
  expiresAt?: Date | number | null;
  /** Stores only if the key does not exist. set() then resolves to whether it stored the value. */
  ifMissing?: boolean;
  /** Stores only if the key exists. set() then resolves to whether it stored the value. */
  ifExists?: boolean;
  /** Keeps the key's current expiry. */
  keepTtl?: boolean;
}

type PlainSetOptions = SetOptions & { ifMissing?: false; ifExists?: false };
type ConditionalSetOptions = SetOptions & ({ ifMissing: true } | { ifExists: true });
type Bytes = ArrayBufferView | ArrayBuffer;
/** A Buffer in runtimes that have that class. */
type StoredBytes = typeof globalThis extends { Buffer: { isBuffer(value: any): value is infer Type } } ? Type : Uint8Array;

export interface ListOptions extends CallOptions {
  /** Resumes from the `cursor` of an earlier list. */
  cursor?: string | null;
  /** Ends the list after this many keys in total. By default, all keys are listed. */
  limit?: number;
}

/** Any of these options sorts the keys by their UTF-8 bytes. A key that exists throughout is listed exactly once. */
export interface OrderedListOptions extends ListOptions {
  /** Lists only keys that sort at or after this one, which need not exist. */
  start?: string;
  /** Lists only keys that sort before this one. */
  end?: string;
  /** Lists in descending order. */
  reverse?: boolean;
}

/** If `ok` is true, commit() applied everything. Otherwise a check failed and nothing was applied. */
export type CommitResult =
  | {
      ok: true;
      /** Maps each written key to its new version, or to 0 if the key no longer exists. */
      versions: Map<string, number>;
      /** Maps each key that get() read to its value and version, or to null if it is missing. */
      entries: Map<string, Versioned<any> | null>;
    }
  | {
      ok: false;
      /** Names the key or lock of the first check that failed. */
      failed: string;
      versions: Map<string, number>;
      entries: Map<string, Versioned<any> | null>;
    };

/**
 * Collects up to 1000 checks, reads and writes to apply atomically. If any part fails, for example on a quota or a
 * type, none is applied. Checks see the state before the operation. Other parts see the effects of earlier parts.
 */
export interface Atomic {
  /** Passes if the key has this version. Version 0 means that the key does not exist. */
  check(key: string, version: number): this;
  /** Passes if the lock is still held. */
  check(lock: Lock): this;
  /** Reads the key's value and version into the `entries` of the result. */
  get(key: string): this;
  set(key: string, value: unknown, ttl?: Ttl, options?: { expiresAt?: Date | number | null; keepTtl?: boolean }): this;
  /** Increments an integer. A missing key counts as 0. */
  sum(key: string, by: number | bigint): this;
  delete(key: string): this;
  /** Sets the key's time to live in milliseconds. */
  expire(key: string, ttl: number): this;
  /** Removes the key's expiry. */
  persist(key: string): this;
  /** Adds a job to the queue with this name. If its `id` exists, only this part has no effect. */
  enqueue(queue: string, data: unknown, options?: JobOptions): this;
  /** Acknowledges the job. This fails like a check if its lease was lost, so the other parts apply exactly once. */
  ack(job: Job): this;
  /** Sends the operation. A failed check resolves with `ok: false`; other failures reject. */
  commit(options?: CallOptions): Promise<CommitResult>;
}

export interface LockOptions extends CallOptions {
  /**
   * If this process dies, the lock expires within this many milliseconds. The default is 30,000; the minimum is 100.
   */
  ttl?: number;
  /**
   * Waits this many milliseconds for a held lock, then fails with LOCKED; 0 does not wait. The default is the call's
   * timeout. If `wait` is set, only a `timeout` passed to the same call shortens it.
   */
  wait?: number;
}

/** A lock is held until unlock(), the end of an `await using` block, or until `signal` reports its loss. */
export interface Lock {
  readonly name: string;
  /** This fencing token is greater than that of every earlier holder, so other systems can reject stale holders. */
  readonly number: number;
  /** Aborts with LOCK_LOST when somebody else may hold the lock. */
  readonly signal: AbortSignal;
  /** Releases the lock, and resolves to whether it was still held. */
  unlock(): Promise<boolean>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface JobOptions {
  /** Adding has no effect while a job with this ID exists, even as a dead letter. By default, an ID is generated. */
  id?: string;
  /** The job becomes due after this many milliseconds. The default is 0. */
  delay?: number;
  /** The job becomes a dead letter after this many failed attempts. The default is 5. */
  attempts?: number;
  /** The first retry waits this many milliseconds, and the wait then doubles up to an hour. The default is 1000. */
  backoff?: number;
}

export interface TakeOptions extends CallOptions {
  /** Claims up to this many jobs, from 1 (the default) to 1000. */
  count?: number;
  /** Waits this many milliseconds for a due job. The default is 0. The timeout applies to each request, not to the wait. */
  wait?: number;
  /** A job that is not settled or extended within this many milliseconds is due again. The default is 30,000. */
  lease?: number;
}

export interface ProcessOptions {
  /** Runs up to this many handlers at once, from 1 (the default) to 1000. */
  concurrency?: number;
  /** If this process dies, its jobs are due again within this many milliseconds. The default is 30,000. */
  lease?: number;
  /** Receives the errors of the worker's own requests, after which it continues. By default, they are logged. */
  onError?: (error: KvError) => void;
}

export type JobState = 'due' | 'delayed' | 'active' | 'dead';

interface JobFields<T> {
  readonly id: string;
  /** Reading this throws NOT_JSON if another client has added a payload that is not JSON. */
  readonly data: T;
  /** Counts the claims so far, so it is 1 during the first attempt. */
  readonly attempt: number;
  readonly attempts: number;
  /** The job was added at this Unix time in milliseconds. */
  readonly createdAt: number;
  /** Holds the message of the last failure. */
  readonly error: string | null;
}

export interface JobInfo<T = any> extends JobFields<T> {
  readonly state: JobState;
  /** At this Unix time in milliseconds, the job is due, its lease ends, or it became a dead letter. */
  readonly time: number;
}

/** The methods of a claimed job resolve to false, and change nothing, if its lease has ended. */
export interface Job<T = any> extends JobFields<T> {
  /** Aborts with LEASE_LOST when another worker may have the job. */
  readonly signal: AbortSignal;
  /** Removes the finished job. */
  ack(options?: CallOptions): Promise<boolean>;
  /** Ends this attempt. The job is due after `delay` or its backoff, or becomes a dead letter if no attempt is left. */
  retry(options?: CallOptions & { delay?: number; error?: unknown }): Promise<boolean>;
  /** Makes the lease end this many milliseconds from now. The default is its previous length. */
  extend(lease?: number, options?: CallOptions): Promise<boolean>;
}

export interface QueueWorker {
  /** Stops claiming jobs, and resolves when the running ones are settled. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Delivers each job at least once, in order of due time. */
export interface Queue<T = any> {
  readonly name: string;
  /** Resolves to the job's ID, or to null if that ID exists. The data is encoded like a value, and limited to 1 MiB. */
  add(data: T, options?: JobOptions & CallOptions): Promise<string | null>;
  /** Runs the handler for each job and renews its lease. Returning acknowledges the job, and throwing retries it. */
  process(handler: (job: Job<T>) => unknown, options?: ProcessOptions): QueueWorker;
  /** Claims due jobs, which the caller must settle or extend. */
  take(options?: TakeOptions): Promise<Job<T>[]>;
  /** Counts the jobs in each state. `oldestDueAge` is in milliseconds, or null if no job is due. */
  count(options?: CallOptions): Promise<Record<JobState, number> & { oldestDueAge: number | null }>;
  get(id: string, options?: CallOptions): Promise<JobInfo<T> | null>;
  /** A job that changes during the iteration may be skipped or repeated. */
  list(options?: CallOptions & { state?: JobState; limit?: number }): AsyncIterableIterator<JobInfo<T>>;
  /** Removes a job in any state, and resolves to whether it existed. */
  cancel(id: string, options?: CallOptions): Promise<boolean>;
  /** Makes a delayed job or a dead letter due now. A dead letter gets all its attempts back. */
  retry(id: string, options?: CallOptions): Promise<boolean>;
  /** Retries the oldest 1000 dead letters, and resolves to their number. */
  retryDead(options?: CallOptions): Promise<number>;
}

/** Both UTC dates have the form YYYY-MM-DD, and are included. The cluster keeps 62 days. */
export interface DateRange {
  from?: string;
  to?: string;
}

/** Requests appear in the counts within a minute. */
export interface DailyUsage {
  date: string;
  reads: number;
  writes: number;
  bytesReceived: number;
  bytesSent: number;
  scriptCpuMicroseconds: number;
  refused: number;
  /** This is the largest size that was measured on that day. */
  storedBytes: number;
  /** The units of work that costly requests needed beyond those of ordinary ones. */
  extraWork: number;
  evictedKeys: number;
}

export type EvictionPolicy =
  | 'noeviction'
  | 'allkeys-lru' | 'allkeys-lfu' | 'allkeys-random'
  | 'volatile-lru' | 'volatile-lfu' | 'volatile-random' | 'volatile-ttl';

/** Each node enforces the two numbers separately. 0 means unlimited, and null means the node's configured default. */
export interface ProjectLimits {
  requestsPerSecond: number | null;
  maxConnections: number | null;
  /** The CPU time of one script. */
  scriptTimeMs?: number | null;
  /** The units of work of one request. */
  maxWork?: number | null;
  /** Whether Redis clients see a cluster rather than one standalone server. null means the node's configured default. */
  clusterEnabled?: boolean | null;
  /** Whether a blocking pop is undone unless its delivery is confirmed. Jobs can then run twice. */
  redeliver?: boolean;
  /** The eviction policies by database number, such as `{ 1: 'allkeys-lru' }`. Databases that are left out never evict, and null removes all policies. */
  maxmemoryPolicy?: Record<number, EvictionPolicy> | null;
  state: 'active' | 'readonly' | 'suspended';
}

export interface Usage {
  /** The count includes expired keys that have not been purged yet. */
  keys: number;
  /** Both keys and values count toward this size, which `quotaBytes` limits. */
  usedBytes: number;
  quotaBytes: number;
  shard: number;
  /** Holds the ID of the node that leads the project's shard, or 0 if no leader is known. */
  leader: number;
}

export interface Versioned<T> {
  value: T;
  /** Pass this to cas() or check() to write only if the key has not changed since it was read. */
  version: number;
}

/**
 * Iterates over keys or [key, value] pairs, unordered by default. A key that exists throughout is listed at least
 * once. If a value is not JSON, that step rejects with NOT_JSON, and iteration can continue after it.
 */
export interface KeyList<Item = string> extends AsyncIterableIterator<Item> {
  /** Pass this to list() to resume; null at the end. Resuming an unordered list in mid-page repeats that page's keys. */
  readonly cursor: string | null;
}

/**
 * 'ready' means that the changes after `index` follow. 'progress' means that all changes up to `index` were
 * delivered, so a new watch can resume `from` it. 'gap' means that changes were missed: reload cached keys after the
 * next 'ready'.
 */
export type WatchEvent =
  | {
      type: 'change';
      /**
       * Names the change, such as 'set', 'del', 'expired', 'evicted', 'expire', 'persist', 'change' (of a collection or a
       * queue) or 'clear' (all keys; `key` is empty).
       */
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
 * With `values`, an event includes the key's value at delivery time, or null if the key no longer exists. If the
 * value is newer than the change, its `version` is greater than the event's `index`.
 */
export type ValuedWatchEvent<T = any> =
  | (Extract<WatchEvent, { type: 'change' }> & (Versioned<T> | Gone))
  | Exclude<WatchEvent, { type: 'change' }>;

/** If a value is not JSON, that step rejects with NOT_JSON, and iteration can continue after it. */
export interface ValuedWatch<T = any> extends AsyncIterableIterator<ValuedWatchEvent<T>> {
  close(): void;
}

/** A missing key has the value null and the version 0. */
export type VersionedEntry<T = any> = { key: string } & (Versioned<T> | Gone);

/** Yields the entries of the watched keys, in the given order: immediately, and whenever one of them changes. */
export interface EntryWatch<T = any> extends AsyncIterableIterator<VersionedEntry<T>[]> {
  close(): void;
}

type Entry = readonly [key: string, value: unknown, ttl?: Ttl];

/**
 * Reads and writes the keys of one project; see store.project(). Methods are bound, so `keys.map(kv.get)` works. Other
 * surplus arguments, options that are not an object and unknown options fail with a TypeError.
 */
export interface Kv {
  readonly name: string;

  /** Resolves to the key's value, or null when the key is missing or has expired. */
  get<T = any>(key: string): Promise<T | null>;
  // The intersection keeps implementations whose second parameter is CallOptions assignable to this method.
  /** `'json'` has no effect, because get() always parses the value. */
  get<T = any>(key: string, type: 'json' & CallOptions): Promise<T | null>;
  get<T = any>(key: string, options?: CallOptions): Promise<T | null>;
  /** Stores a value. `ttl` is in milliseconds; without it, or with 0, null or Infinity, the key does not expire. */
  set(key: string, value: Plain, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  /** @deprecated The value may not be serializable as JSON, so it may be rejected or lose data. See `Storable`. */
  set<T>(key: string, value: Doubtful<T>, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  set<T>(key: string, value: T, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  set<T>(key: string, value: T, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  set(key: string, value: unknown, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  has(key: string): Promise<boolean>;
  has(key: string, options?: CallOptions): Promise<boolean>;
  /** Deletes the key, and resolves to whether it existed. */
  delete(key: string): Promise<boolean>;
  delete(key: string, options?: CallOptions): Promise<boolean>;
  /** Deletes all keys of the project atomically. It takes no prefix; see deletePrefix(). */
  clear(options?: CallOptions): Promise<void>;

  /** Reads up to 32,000 keys atomically, and returns their values in the same order. */
  getMany<T = any>(keys: readonly string[], options?: CallOptions): Promise<(T | null)[]>;
  /** Writes up to 32,000 entries atomically. If any entry has a ttl, the limit is 10,000. */
  setMany(
    entries: Iterable<Entry> | { readonly [key: string]: unknown },
    options?: CallOptions,
  ): Promise<void>;
  /** Deletes the keys, and resolves to how many existed. */
  deleteMany(keys: readonly string[], options?: CallOptions): Promise<number>;
  /**
   * Deletes the keys that start with `prefix`, which must not be empty, and resolves to their number. It is not atomic,
   * but deletes every key that exists throughout the call. The timeout applies to each step of up to 1000 keys.
   */
  deletePrefix(prefix: string): Promise<number>;
  deletePrefix(prefix: string, options?: CallOptions): Promise<number>;
  /** Counts the keys that list() would yield, without reading their values. The timeout applies to each step of up to 1000 keys. */
  count(prefix?: string): Promise<number>;
  count(prefix?: string, options?: CallOptions): Promise<number>;

  /** Reads the stored bytes as UTF-8 text. Use it for values from other clients that may not be JSON. */
  getText(key: string): Promise<string | null>;
  getText(key: string, options?: CallOptions): Promise<string | null>;
  /** Stores the string as UTF-8 without JSON encoding. Read it with getText(). */
  setText(key: string, value: string, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  setText(key: string, value: string, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  setText(key: string, value: string, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  /** Reads the stored bytes without decoding them, or resolves to null for a missing key. */
  getBytes(key: string): Promise<StoredBytes | null>;
  getBytes(key: string, options?: CallOptions): Promise<StoredBytes | null>;
  /** Stores the bytes unchanged. Read them with getBytes() or getStream(). */
  setBytes(key: string, value: Bytes, ttl?: Ttl, options?: PlainSetOptions): Promise<void>;
  setBytes(key: string, value: Bytes, ttl: Ttl | undefined, options: ConditionalSetOptions): Promise<boolean>;
  setBytes(key: string, value: Bytes, ttl: Ttl | undefined, options: SetOptions | undefined): Promise<any>;
  /** Streams the value, or resolves to null for a missing key. The stream fails with CHANGED if the value changes. */
  getStream(key: string): Promise<ReadableStream<Uint8Array> | null>;
  getStream(key: string, options?: CallOptions): Promise<ReadableStream<Uint8Array> | null>;
  /**
   * Stores the contents of a stream or iterable, atomically when it ends. Until then both the old and the new value
   * count toward the quota. The timeout applies to each chunk.
   */
  setStream(key: string, source: AsyncIterable<Bytes | string> | Iterable<Bytes | string>, ttl?: Ttl, options?: CallOptions): Promise<void>;
  getManyText(keys: readonly string[], options?: CallOptions): Promise<(string | null)[]>;
  setManyText(
    entries: Iterable<readonly [key: string, value: string, ttl?: Ttl]> | { readonly [key: string]: string },
    options?: CallOptions,
  ): Promise<void>;

  /**
   * Calls `change` with the current value (null if missing), stores the result and resolves to it. After a
   * concurrent write, `change` is called again with the new value. The key keeps its expiry unless `ttl` is given.
   */
  update<T = any, R extends Storable = T extends Storable ? T : Storable>(
    key: string,
    change: (value: T | null) => R | Promise<R>,
    ttl?: Ttl,
    options?: CallOptions,
  ): Promise<R>;
  /** @deprecated The function returns a different type than it receives. Specify both: `update<Old, New>()`. */
  update<T>(
    key: string,
    change: (value: T | null) => Storable | Promise<Storable>,
    ttl?: Ttl,
    options?: CallOptions,
  ): Promise<Storable>;

  /**
   * Resolves to the key's value, which may be a stored null. If the key is missing, one caller in the cluster runs `load`
   * and stores its result with `ttl`, while the others wait for up to 60 seconds. A `timeout` limits the whole call.
   */
  getOrSet<T = any>(key: string, load: () => T | PromiseLike<T>, ttl?: Ttl, options?: CallOptions): Promise<T>;

  /** Starts an atomic operation: `const { ok } = await kv.atomic().check('stock', 412).sum('stock', -1).commit()`. */
  atomic(): Atomic;
  /**
   * Takes a lock, which is renewed while it is held. Callers wait in order of arrival and fail with LOCKED when `wait`
   * or the timeout runs out. The lock is stored as the key `name`, with a time to live.
   */
  lock(name: string, options?: LockOptions): Promise<Lock>;
  /** Returns the job queue with this name, which is stored in the key `kv:queue:NAME` while it has jobs. */
  queue<T = any>(name: string): Queue<T>;

  /**
   * Increments an integer and resolves to the result, a bigint from 2^53 on. A missing key counts as 0, and is created
   * with `ttl`. An existing key keeps its expiry.
   */
  incr(key: string, by?: number | bigint, ttl?: Ttl, options?: CallOptions): Promise<number | bigint>;
  incr(key: string, by?: number | bigint, options?: CallOptions): Promise<number | bigint>;
  /** Resolves to the key's value and version, for use with cas(), or to null when the key is missing. */
  getVersioned<T = any>(key: string, options?: CallOptions): Promise<Versioned<T> | null>;
  /** Compare-and-set: stores only if the key has `version` (0 for a missing key), and resolves to whether it did. */
  cas(key: string, version: number, value: Plain, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  /** @deprecated The value may not be serializable as JSON, so it may be rejected or lose data. See `Storable`. */
  cas<T>(key: string, version: number, value: Doubtful<T>, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  cas<T>(key: string, version: number, value: T, ttl?: Ttl, options?: CallOptions): Promise<boolean>;
  /** Deletes the key only if it has `version`, and resolves to whether it did. */
  casDelete(key: string, version: number, options?: CallOptions): Promise<boolean>;

  /** Resolves to the milliseconds until the key expires, Infinity if it has no expiry, or null if it is missing. */
  ttl(key: string): Promise<number | null>;
  ttl(key: string, options?: CallOptions): Promise<number | null>;
  /** Sets the time to live in milliseconds, and resolves to whether the key existed. */
  expire(key: string, ttl: number, options?: CallOptions): Promise<boolean>;
  /** Removes the expiry, and resolves to whether the key had one. */
  persist(key: string): Promise<boolean>;
  persist(key: string, options?: CallOptions): Promise<boolean>;
  /** With a date, the result also has the usage of each day, oldest first. The in-memory kv reports no days. */
  usage(options: CallOptions & DateRange & ({ from: string } | { to: string })): Promise<Usage & { days: DailyUsage[] }>;
  usage(options?: CallOptions): Promise<Usage>;
  /** With `values`, lists [key, value] pairs. */
  list<T = any>(prefix: string | undefined, options: OrderedListOptions & { values: true }): KeyList<[key: string, value: T]>;
  list(prefix?: string, options?: OrderedListOptions & { values?: false }): KeyList;
  /** Watches the latest entries of up to 1000 keys. A slow consumer skips intermediate states. */
  watch<T = any>(keys: readonly string[], options?: { signal?: AbortSignal }): EntryWatch<T>;
  /** With `values`, each event includes the key's value. */
  watch<T = any>(prefix: string | undefined, options: { from?: number; signal?: AbortSignal; values: true }): ValuedWatch<T>;
  /** Watches the keys with a prefix, starting now or after the index `from`. */
  watch(prefix?: string, options?: { from?: number; signal?: AbortSignal }): Watch;
  /** Runs any key command that does not block, and resolves to the server's reply. */
  command(args: readonly (string | number)[], options?: CallOptions): Promise<any>;
}

/**
 * In a project opened with `{ values: 'rich' }`, a Date, Map, Set, Uint8Array or Buffer, a bigint, NaN, infinities,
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

export interface TokenInfo {
  id: string;
  readOnly: boolean;
  /** The token was created at this Unix time in milliseconds. */
  createdAt: number;
  /** The token expires at this Unix time in milliseconds, or never if this is null. */
  expiresAt: number | null;
}

/** Administers projects, which needs the `platform` role; `service` can call only create(), list(), dueQueues(), usage(), dailyUsage() and limits(). */
export interface Projects {
  /**
   * Creates the project unless it exists. An existing project keeps its quota. Resolves to false if the project existed,
   * which can also happen when a failover made this call repeat its request.
   */
  create(name: string, options?: CallOptions & { quotaBytes?: number }): Promise<boolean>;
  /** Deletes the project with its keys and tokens. Resolves to false if it did not exist. */
  delete(name: string, options?: CallOptions): Promise<boolean>;
  /** Yields the project names in no particular order. The timeout applies to each page. */
  list(options?: CallOptions): AsyncIterableIterator<string>;
  /**
   * Yields the queues of all projects that have due jobs, and skips shards without a leader. Below feature level 6,
   * `queue` is null for a project that has more queues than the 1000 that are examined.
   */
  dueQueues(options?: CallOptions): AsyncIterableIterator<{ project: string; queue: string | null }>;
  usage(name: string, options?: CallOptions): Promise<Usage>;
  /** Includes the usage of deleted projects with this name. */
  dailyUsage(name: string, options?: CallOptions & DateRange): Promise<DailyUsage[]>;
  limits(name: string, options?: CallOptions): Promise<ProjectLimits>;
  /** Changes only the given fields. */
  setLimits(name: string, limits: Partial<ProjectLimits>, options?: CallOptions): Promise<void>;
  /** A quota below the current usage deletes nothing, but prevents the project from growing. */
  setQuota(name: string, bytes: number, options?: CallOptions): Promise<void>;
  /** Creates a token, which cannot be retrieved later. It expires after `ttl` milliseconds, or never by default. */
  addToken(name: string, options?: CallOptions & { readOnly?: boolean; ttl?: number }): Promise<{ id: string; token: string }>;
  listTokens(name: string, options?: CallOptions): Promise<TokenInfo[]>;
  /** Resolves to false if the token did not exist. */
  revokeToken(name: string, id: string, options?: CallOptions): Promise<boolean>;
}

export interface ProjectOptions {
  /** Creates the project with the default quota whenever a call finds it missing. Cannot be combined with `token`. */
  create?: boolean;
  /** Authenticates calls for this project. Omit it if the store has a `user` or the cluster needs no authentication. */
  token?: string | null;
  /**
   * 'linearizable' reads (the default) see every acknowledged write. 'session' reads see at least what this store has
   * written or read at that level. 'eventual' reads may return older data; see `maxStale`.
   */
  consistency?: 'linearizable' | 'session' | 'eventual';
  /**
   * Eventual reads fail with STALE if every replica lags by more milliseconds than this. 0 (the default) sets no
   * limit.
   */
  maxStale?: number;
  /** Overrides the store's timeout for this project's calls, in milliseconds. */
  timeout?: number;
  /** Selects how set() encodes values. 'rich' preserves types such as Date and Map. Reads accept both encodings. */
  values?: 'json' | 'rich';
  /**
   * Makes later calls on a key wait until an earlier call of several steps, such as a stream or getOrSet(), has ended. They
   * fail with TIMEOUT if that takes longer than their timeout. The default is false.
   */
  strictOrder?: boolean;
  /**
   * Makes the methods of the `kv` drop arguments that they have no use for, instead of failing with a TypeError. It is meant for
   * existing programs only, because clear('cache:') then deletes all keys, and incr() ignores its ttl. The default is false.
   */
  ignoreExtraArguments?: boolean;
}

export interface ConnectOptions {
  /**
   * Lists nodes as HOST, HOST:PORT, or redis:// and rediss:// URLs. The client discovers the other nodes from them.
   * HTTP URLs select the transport of invoke-kv/fetch instead.
   */
  nodes: readonly string[] | string;
  /** Authenticates as 'service', 'admin' or a named credential. It requires `secret`. */
  user?: string;
  secret?: string;
  /**
   * Enables TLS for connections to all nodes. `ca`, `cert` and `key` each take PEM text, as a string or a Buffer, or the
   * path of a PEM file. `ca` also takes an array of PEM texts. The key must not be encrypted.
   */
  tls?: boolean | {
    ca?: string | Uint8Array | readonly (string | Uint8Array)[];
    servername?: string;
    cert?: string | Uint8Array;
    key?: string | Uint8Array;
  };
  /** Calls fail after this many milliseconds unless they or their project set a timeout. The default is 5000. */
  timeout?: number;
  /** Limits each connection attempt, from the DNS answer to the handshake, in milliseconds. The default is 2000. */
  connectTimeout?: number;
  /**
   * A node that is silent for this many milliseconds is pinged, and disconnected after the same time again. The
   * default is 1000.
   */
  probeInterval?: number;
  /**
   * A connection is closed if a reply is this many milliseconds late, even if the node is up. The default is 15,000.
   */
  stallTimeout?: number;
  /**
   * An active client refreshes its list of nodes and leaders at this interval in milliseconds. The default is 30,000.
   */
  topologyInterval?: number;
  /** Calls fail with BUSY while this many requests are in flight, except in projects that have few. The default is 100,000. */
  maxRequests?: number;
  /** Calls fail with BUSY if the requests in flight would exceed this many bytes. The default is 256 MiB. */
  maxBytes?: number;
  /** A call fails if its reply exceeds this many bytes. The default is 160 MiB. */
  maxReply?: number;
  /** Makes writes idempotent, so that a retry never applies one twice. Default: true. */
  exactlyOnce?: boolean;
}

export interface StoreEvents {
  /** The first connection to a node is ready. */
  connect: [event: { node: string }];
  /** The last connection to a node was closed. Calls go to other nodes. */
  disconnect: [event: { node: string; reason: string }];
  /** A shard's leader has changed or is no longer known. */
  leader: [event: { shard: number; node: string | null }];
}

export interface Store {
  readonly projects: Projects;
  readonly closed: boolean;
  /** Subscribes to events that occur after connect(), like an EventEmitter. */
  on<Name extends keyof StoreEvents>(name: Name, listener: (...event: StoreEvents[Name]) => void): this;
  once<Name extends keyof StoreEvents>(name: Name, listener: (...event: StoreEvents[Name]) => void): this;
  off<Name extends keyof StoreEvents>(name: Name, listener: (...event: StoreEvents[Name]) => void): this;
  /**
   * Returns the project's `kv` without contacting the cluster, so a wrong name or token is reported by its first
   * call.
   */
  project(name: string, options: ProjectOptions & { values: 'rich' }): RichKv;
  project(name: string, options?: ProjectOptions): Kv;
  /** Resolves when any node answers. It does not check that the shards have leaders. */
  ping(options?: CallOptions): Promise<void>;
  /**
   * Runs a node or cluster command, such as INFO, CLUSTER or PROJECT. If the store has only project tokens, a command
   * that would act on a project fails with AUTH; use kv.command() for it.
   */
  command(args: readonly (string | number)[], options?: CallOptions & { node?: string }): Promise<any>;
  /** Closes the store. In-flight calls fail with CLOSED, or with UNKNOWN_OUTCOME for writes that were sent. */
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
  | 'LEASE_LOST'
  | 'WRONG_TYPE'
  | 'UNSUPPORTED'
  | 'UNKNOWN_OUTCOME';

export class KvError extends Error {
  readonly code: ErrorCode;
  /** Holds the server's stable reason code, if any. For AUTH it distinguishes 'no_project' from 'wrong_credential'. */
  readonly reason?: string;
  /** For NOT_JSON, this lists the keys whose values are not JSON. Read them with getText() or getBytes(). */
  readonly keys?: readonly string[];
  /** If this is true, the call may succeed later and is safe to retry. */
  readonly retryable: boolean;
  /** 'unknown' means that the write, or a part of deletePrefix(), may have been applied. */
  readonly outcome: 'not-done' | 'unknown';
}

/** Connects to a cluster, and resolves to a store once a node has answered. */
export function connect(options: ConnectOptions | readonly string[] | string): Promise<Store>;

/** Holds the version of the bundled C client library, not that of the server. */
export const version: string;
