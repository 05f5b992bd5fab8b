// What is behind the events of a watch: values, which events do not carry, and the latest state of some keys.
'use strict';

const check = require('./check.js');
const { KvError } = require('./errors.js');

const AHEAD = 64; // events whose values are on their way
const KEYS_MAX = 1000;
const PREFIX_MAX = 100; // characters: what is common to keys bounds what is told, no more
const PAUSE_MS = 100; // before a value is asked for again
const GONE = new Set(['del', 'expired', 'clear']);

const { setTimeout } = globalThis; // as it was before tests put another one in its place

/** @typedef {{ value: any, version: number }} Versioned */
/** @typedef {{ getVersioned: (key: string) => Promise<Versioned | null> }} Reader reads at the shard's leader */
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
 * Value and version of a key, whatever happens to nodes meanwhile: like the watch itself.
 * @param {Reader} reader
 * @param {Source} source
 * @param {string} key
 * @returns {Promise<Versioned | { value: null, version: 0 }>}
 */
async function read(reader, source, key) {
  for (;;) {
    try {
      return (await reader.getVersioned(key)) ?? { value: null, version: 0 };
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

  /**
   * @param {Source} source
   * @param {Reader} reader
   */
  constructor(source, reader) {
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
    const found = GONE.has(event.kind) ? { value: null, version: 0 } : await read(this.#reader, this.#source, event.key);
    return { value: { ...event, ...found }, done: false };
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
    this.#askAhead();
    return this.#ahead.shift() ?? this.#source.next().then((item) => (item.done ? item : this.#complete(item.value)));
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
    throw new RangeError(`a watch takes 1 to ${KEYS_MAX} keys, not ${keys.length}`);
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
  #reader;
  /** @type {Set<string>} */
  #stale; // keys to be read
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  #isKnown = false; // to the reader, at least once
  #wake = () => {};
  #isOver = false;
  /** @type {unknown} */
  #error;
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();

  /**
   * @param {readonly string[]} keys
   * @param {(prefix: string) => Source & AsyncIterable<Event>} open
   * @param {Reader} reader
   */
  constructor(keys, open, reader) {
    this.#keys = checkKeys(keys);
    this.#stale = new Set();
    this.#source = open(commonPrefix(keys));
    this.#reader = reader;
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
    if (event.type === 'gap' || (event.type === 'ready' && !this.#isKnown) || (event.type === 'change' && event.kind === 'clear')) {
      this.#keys.forEach((key) => this.#stale.add(key));
    } else if (event.type === 'change' && this.#keys.includes(event.key)) {
      this.#stale.add(event.key);
    }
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
      if (this.#stale.size === 0) {
        await new Promise((resolve) => {
          this.#wake = () => resolve(undefined);
        });
      } else if (await this.#refresh()) {
        return { value: this.#keys.map((key) => ({ .../** @type {Entry} */ (this.#entries.get(key)) })), done: false };
      }
    }
    const error = this.#error;
    this.#error = undefined;
    if (error !== undefined) {
      throw error;
    }
    return { value: undefined, done: true };
  }

  // Whether there is something new to tell.
  async #refresh() {
    const keys = [...this.#stale];
    this.#stale.clear();
    let isNew = !this.#isKnown;
    try {
      const found = await Promise.all(keys.map((key) => read(this.#reader, this.#source, key)));
      found.forEach((entry, i) => {
        isNew ||= this.#entries.get(keys[i])?.version !== entry.version;
        this.#entries.set(keys[i], { key: keys[i], ...entry });
      });
    } catch (error) {
      if (!this.#source.ended) { // else its end tells why
        this.close();
        this.#error = error;
      }
      return false;
    }
    this.#isKnown = true;
    return isNew && !this.#source.ended;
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

module.exports = { EntryWatch, ValuedWatch };
