// Changes of keys, as an async iterator of events.
'use strict';

const { onAbort } = require('./abort.js');
const { EventType } = require('./protocol.js');
const { errorOf } = require('./errors.js');
const { isHidden } = require('./internal-keys.js');
const { tellWatch } = require('./trace.js');

const BUFFER_MAX = 65536; // events that wait for the reader; beyond it they are dropped for a gap

const TYPES = new Map([
  [EventType.READY, 'ready'],
  [EventType.CHANGE, 'change'],
  [EventType.PROGRESS, 'progress'],
  [EventType.GAP, 'gap'],
]);

class Watch {
  #batch;
  #number;
  #owner; // keeps the project open
  #prefix;
  #events = [];
  #at = 0;
  #waiting = []; // calls of next() without an event
  #error = null;
  #ended = false;
  isOvertaken = false; // a later request was sent before the watch started
  #forgetSignal = () => {};

  // With `isBarrier`, later requests of the project wait until the watch has started. Only a guest's link uses `lock`.
  constructor(batch, project, prefix, from, signal, owner, isBarrier, lock) {
    if (batch.closed) {
      throw errorOf(4);
    }
    const number = batch.openWatch(project, prefix, from, isBarrier, lock);
    if (number < 0) {
      throw errorOf(-number);
    }
    this.#batch = batch;
    this.#number = number;
    this.#owner = owner;
    this.#prefix = prefix;
    tellWatch('begins', owner.name, prefix);
    if (signal !== undefined) {
      this.#forgetSignal = onAbort(signal, () => {
        this.#error = signal.reason;
        this.close();
      });
    }
    batch.watches.set(number, this);
    batch.keepAlive(true);
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  get ended() {
    return this.#ended;
  }

  // Called by the batch.
  told(type, [error, index, kind, key, message]) {
    if (this.#ended) {
      return;
    }
    if (type === EventType.END) {
      this.#error = errorOf(error, message);
      this.#finish();
      return;
    }
    if (isHidden(key, this.#prefix)) {
      return;
    }
    const event = { type: TYPES.get(type), index };
    if (type === EventType.CHANGE) {
      event.kind = kind;
      event.key = key;
    }
    this.#push(event);
    if (this.isOvertaken) {
      this.isOvertaken = false;
      this.#push({ type: 'gap', index });
    }
  }

  #push(event) {
    const waiting = this.#waiting.shift();
    if (waiting) {
      waiting.resolve({ value: event, done: false });
      return;
    }
    if (this.#events.length - this.#at >= BUFFER_MAX) {
      this.#events = [{ type: 'gap', index: event.index }];
      this.#at = 0;
    }
    this.#events.push(event);
  }

  // The next event if it is there already.
  take() {
    if (this.#at === this.#events.length) {
      return undefined;
    }
    const event = this.#events[this.#at++];
    if (this.#at > 1024 && this.#at * 2 > this.#events.length) {
      this.#events = this.#events.slice(this.#at);
      this.#at = 0;
    }
    return event;
  }

  // Events, then the end: an error that ended the watch is thrown once.
  next() {
    const value = this.take();
    if (value !== undefined) {
      return Promise.resolve({ value, done: false });
    }
    if (this.#ended) {
      return this.#end();
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
    });
  }

  #end() {
    const error = this.#error;
    this.#error = null;
    return error === null ? Promise.resolve({ value: undefined, done: true }) : Promise.reject(error);
  }

  async return(value) {
    this.close();
    return { value, done: true };
  }

  // Idempotent. Events that were not read are forgotten.
  close() {
    this.#events = [];
    this.#at = 0;
    this.#finish();
  }

  // Readers that wait are told the end; events that are there already can still be read.
  #finish() {
    if (this.#ended) {
      return;
    }
    this.#ended = true;
    tellWatch('ends', this.#owner.name, this.#prefix, this.#error);
    this.#forgetSignal();
    this.#batch.watches.delete(this.#number);
    this.#batch.closeWatch(this.#number);
    this.#batch.rest();
    this.#owner = null;
    for (const { resolve, reject } of this.#waiting.splice(0)) {
      this.#end().then(resolve, reject);
    }
  }
}

module.exports = { Watch };
