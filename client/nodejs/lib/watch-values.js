// What is behind the events of a watch: values, which events do not carry, and the latest state of some keys.
'use strict';

const { abortable } = require('./abort.js');
const check = require('./check.js');
const { KvError } = require('./errors.js');
const { setTimeout } = require('./runtime.js');

const AHEAD = 64; // events whose values are on their way
const KEYS_MAX = 1000;
const PREFIX_MAX = 100; // characters: what is common to keys bounds what is told, no more
const PAUSE_MS = 100; // before a value is asked for again
const MISSING = /** @type {const} */ ({ value: null, version: 0 });
const GONE = new Set(['del', 'expired', 'evicted', 'clear']);

/** @typedef {{ value: any, version: number }} Versioned */
/** @typedef {{ getVersioned: (key: string) => Promise<Versioned | null> }} Reader reads at the shard's leader */
/** @typedef {(keys: readonly string[]) => Promise<(Versioned | null)[] | null>} ReadSnapshot null: try again */
/** @typedef {import('./index.js').WatchEvent} Event */
/** @typedef {import('./index.js').VersionedEntry} Entry */

/**
 * @typedef {object} Source of events
 * @property {boolean} ended
 * @property {() => Event | undefined} take one that is there already
 * @property {() => Promise<IteratorResult<Event>>} next
 * @property {() => void} close
 */

/**
 * Retries a read for as long as the watch is open, so that it survives a failover as the watch does.
 * @template Result
 * @param {Source} source
 * @param {() => Promise<Result>} read
 */
async function retry(source, read) {
  for (;;) {
    try {
      return await read();
    } catch (error) {
      if (source.ended || !(error instanceof KvError) || !error.retryable) {
        throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
  }
}

// A watch whose changes have what the key holds when they are told.
class ValuedWatch {
  #source;
  #reader;
  /** @type {Promise<IteratorResult<any>>[]} */
  #ahead = [];
  #signal;

  /**
   * @param {Source} source
   * @param {Reader} reader
   * @param {AbortSignal} [signal]
   */
  constructor(source, reader, signal) {
    this.#signal = signal;
    this.#source = source;
    this.#reader = reader;
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  /** @param {Event} event */
  async #complete(event) {
    if (event.type !== 'change') {
      return { value: event, done: false };
    }
    const found = GONE.has(event.kind) ? null : await retry(this.#source, () => this.#reader.getVersioned(event.key));
    return { value: { ...event, ...(found ?? MISSING) }, done: false };
  }

  // Those that wait are asked for together.
  #askAhead() {
    while (this.#ahead.length < AHEAD) {
      const event = this.#source.take();
      if (event === undefined) {
        return;
      }
      const completed = this.#complete(event);
      completed.catch(() => {}); // told to who takes it
      this.#ahead.push(completed);
    }
  }

  /** @returns {Promise<IteratorResult<any>>} */
  next() {
    if (this.#signal?.aborted) {
      this.#ahead = [];
      return this.#source.next();
    }
    this.#askAhead();
    const step = this.#ahead.shift() ?? this.#source.next().then((item) => (item.done ? item : this.#complete(item.value)));
    return abortable(step, this.#signal);
  }

  /** @param {unknown} [value] */
  async return(value) {
    this.close();
    return { value, done: true };
  }

  close() {
    this.#ahead = [];
    this.#source.close();
  }
}

/**
 * @param {readonly string[]} keys
 * @returns {readonly string[]}
 */
function checkKeys(keys) {
  keys.forEach(check.key);
  if (keys.length === 0 || keys.length > KEYS_MAX) {
    throw new RangeError(`a watch requires 1 to ${KEYS_MAX} keys, not ${keys.length}`);
  }
  return [...keys];
}

/** @param {readonly string[]} keys */
function commonPrefix(keys) {
  let size = Math.min(PREFIX_MAX, ...keys.map((key) => key.length));
  while (!keys.every((key) => key.slice(0, size) === keys[0].slice(0, size))) {
    size--;
  }
  return keys[0].slice(0, size).replace(/[\ud800-\udbff]$/, ''); // half of a character
}

// The entries of some keys, now and whenever one of them has changed. Who reads slowly misses what lay in between.
class EntryWatch {
  #keys;
  #source;
  #readSnapshot;
  #signal;
  #isStale = false;
  /** @type {Entry[]} */
  #entries = [];
  #wake = () => {};
  #isOver = false;
  /** @type {unknown} */
  #error;
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();

  /**
   * @param {readonly string[]} keys
   * @param {(prefix: string) => Source & AsyncIterable<Event>} open
   * @param {ReadSnapshot} readSnapshot
   * @param {AbortSignal} [signal]
   */
  constructor(keys, open, readSnapshot, signal) {
    this.#keys = checkKeys(keys);
    this.#source = open(commonPrefix(keys));
    this.#readSnapshot = readSnapshot;
    this.#signal = signal;
    void this.#follow();
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  async #follow() {
    try {
      for await (const event of this.#source) {
        this.#note(event);
        this.#wake();
      }
    } catch (error) {
      this.#error = error;
    }
    this.#isOver = true;
    this.#wake();
  }

  /** @param {Event} event */
  #note(event) {
    // Every `ready` counts, because changes between a gap and the next `ready` are not reported.
    this.#isStale ||= event.type === 'change' ? event.kind === 'clear' || this.#keys.includes(event.key) : event.type !== 'progress';
  }

  /** @returns {Promise<IteratorResult<Entry[]>>} */
  next() {
    const step = this.#last.then(() => this.#step());
    this.#last = step.catch(() => {});
    return step;
  }

  /** @returns {Promise<IteratorResult<Entry[]>>} */
  async #step() {
    while (!this.#isOver) {
      if (!this.#isStale || this.#source.ended) {
        await new Promise((resolve) => {
          this.#wake = () => resolve(undefined);
        });
      } else if (await this.#refresh()) {
        return { value: this.#entries.map((entry) => ({ ...entry })), done: false };
      }
    }
    const error = this.#error;
    this.#error = undefined;
    if (error !== undefined) {
      throw error;
    }
    return { value: undefined, done: true };
  }

  // Returns whether the state has changed. All keys are read together: the events of one write arrive one by one.
  async #refresh() {
    this.#isStale = false;
    const before = this.#entries;
    try {
      const found = await abortable(retry(this.#source, () => this.#readSnapshot(this.#keys)), this.#signal);
      if (found === null) {
        this.#isStale = true;
        return false;
      }
      this.#entries = this.#keys.map((key, i) => ({ key, ...(found[i] ?? MISSING) }));
    } catch (error) {
      if (!this.#source.ended) { // else its end tells why
        this.close();
        this.#error = error;
      }
      return false;
    }
    return this.#entries.some(({ version }, i) => version !== before[i]?.version) && !this.#source.ended;
  }

  /** @param {unknown} [value] */
  async return(value) {
    this.close();
    return { value, done: true };
  }

  close() {
    this.#source.close();
  }
}

module.exports = { commonPrefix, EntryWatch, ValuedWatch };
