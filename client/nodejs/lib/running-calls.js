// Shows the requests of a handle to its running calls of update() and getOrSet(). While none is running, requests go
// directly to the link.
'use strict';

const { footprintOf } = require('./footprint.js');
const { Invalidations } = require('./invalidations.js');
const { Request } = require('./request.js');
const { UpdateOrder } = require('./update-order.js');

/** @typedef {import('./request.js').Word} Word */

// Takes the place of the link for one request.
class Interceptor {
  #calls;
  #link;
  #name;
  /** @type {Word[]} */
  #parts = [];
  /** @type {number[]} */
  #counts = [];
  /** @type {(reason: unknown) => void} */
  #abandon = () => {};

  /**
   * @param {RunningCalls} calls
   * @param {any} link
   * @param {string} name of the project
   */
  constructor(calls, link, name) {
    this.#calls = calls;
    this.#link = link;
    this.#name = name;
  }

  /** @param {Word} content */
  piece(content) {
    this.#parts.push(content);
    return content.length;
  }

  /** @param {string} string */
  text(string) {
    return this.piece(string);
  }

  /** @param {Uint8Array} content */
  bytes(content) {
    return this.piece(content);
  }

  /** @param {number} count */
  number(count) {
    this.#counts.push(count);
  }

  /**
   * @param {number} op
   * @param {unknown} project
   * @param {number} timeout
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   * @param {(value: unknown) => void} resolve
   * @param {(error: unknown) => void} reject
   * @param {(value: any) => unknown} decode
   */
  add(op, project, timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const link = this.#link;
    const request = new Request(op, this.#parts, this.#counts, size, valueSize, number, extra);
    const footprint = footprintOf(request);
    const send = (/** @type {number} */ ms) => {
      try {
        const id = link.add(op, project, ms, ...request.writeTo(link), number, extra, resolve, reject, decode);
        this.#abandon = (reason) => link.abandon(id, reason);
      } catch (error) {
        reject(error);
      }
    };
    const { invalidations, updates } = this.#calls;
    invalidations.noteRequest(request, footprint);
    if (updates.isEmpty) {
      send(timeout);
    } else {
      const unsent = this.#abandon;
      const drop = updates.hold({ link, project: this.#name, request, footprint, timeout: timeout || link.timeout }, send, reject);
      this.#abandon = this.#abandon === unsent ? drop : this.#abandon;
    }
    return 0;
  }

  /** @type {(id: number, reason: unknown) => void} */
  abandon(_id, reason) {
    this.#abandon(reason);
  }
}

class RunningCalls {
  updates = new UpdateOrder();
  invalidations = new Invalidations();
  isBypassed = false;

  get isIdle() {
    return this.isBypassed || (this.updates.isEmpty && this.invalidations.isEmpty);
  }

  /**
   * Returns what the next request must be written to.
   * @type {(link: any, name: string) => any}
   */
  route(link, name) {
    return this.isIdle ? link : new Interceptor(this, link, name);
  }

  /**
   * The requests that `run` makes synchronously are not new calls of the handle. They belong to a running call or a guest.
   * @template Result
   * @param {() => Result} run
   */
  bypass(run) {
    const wasBypassed = this.isBypassed;
    this.isBypassed = true;
    try {
      return run();
    } finally {
      this.isBypassed = wasBypassed;
    }
  }
}

module.exports = { RunningCalls };
