// The parts of AbortController and ReadableStream that users of the kv need, for runtimes without these classes.
'use strict';

/** @typedef {(event: { type: string, target: BareAbortSignal }) => void} Listener */

class BareAbortSignal {
  /** @type {Set<Listener>} */
  #listeners = new Set();
  aborted = false;
  /** @type {unknown} */
  reason;
  /** @type {Listener | null} */
  onabort = null;

  /** @type {(type: string, listener: Listener) => void} */
  addEventListener(type, listener) {
    if (type === 'abort') {
      this.#listeners.add(listener);
    }
  }

  /** @type {(type: string, listener: Listener) => void} */
  removeEventListener(type, listener) {
    if (type === 'abort') {
      this.#listeners.delete(listener);
    }
  }

  throwIfAborted() {
    if (this.aborted) {
      throw this.reason;
    }
  }

  /** @type {(signal: BareAbortSignal, reason: unknown) => void} */
  static abort(signal, reason) {
    Object.assign(signal, { aborted: true, reason });
    for (const listener of [signal.onabort, ...signal.#listeners]) {
      try {
        listener?.call(signal, { type: 'abort', target: signal });
      } catch (error) {
        void Promise.reject(error); // The error is reported, and the other listeners still run.
      }
    }
  }
}

class BareAbortController {
  signal = new BareAbortSignal();

  /** @param {unknown} reason */
  abort(reason = Object.assign(new Error('the operation was aborted'), { name: 'AbortError' })) {
    if (!this.signal.aborted) {
      BareAbortSignal.abort(this.signal, reason);
    }
  }
}

class BareReadableStream {
  #source;
  /** @type {Uint8Array[]} */
  #chunks = [];
  #isClosed = false;
  #failure = new BareAbortController();
  #controller = {
    enqueue: (/** @type {Uint8Array} */ chunk) => this.#chunks.push(chunk),
    close: () => (this.#isClosed = true),
    error: (/** @type {unknown} */ reason) => this.#failure.abort(reason),
  };
  #iterator = this.#read();

  /** @param {{ start: (controller: object) => void, pull: (controller: object) => Promise<void>, cancel: () => void }} source */
  constructor(source) {
    this.#source = source;
    source.start(this.#controller);
  }

  async *#read() {
    try {
      while (!this.#isClosed) {
        await this.#source.pull(this.#controller);
        this.#failure.signal.throwIfAborted();
        yield* this.#chunks.splice(0);
      }
    } finally {
      this.#source.cancel();
    }
  }

  [Symbol.asyncIterator]() {
    return this.#iterator;
  }

  getReader() {
    return { read: () => this.#iterator.next(), cancel: () => this.cancel(), releaseLock() {} };
  }

  async cancel() {
    this.#source.cancel();
    await this.#iterator.return();
  }
}

module.exports = { BareAbortController, BareReadableStream };
