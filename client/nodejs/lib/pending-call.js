// The state of one request of a store, from when it is made until it leaves its handle's order.
'use strict';

const { Step } = require('./call-order.js');
const { footprintOf, NO_KEYS } = require('./footprint.js');

const TIMEOUT_SHARE = 0.75; // A merged call gets at least this part of its timeout.
const SHARE_LEFT_MIN = 0.25; // A write that is sent with less of its timeout is likely to get an unknown outcome.
const ROUNDS_MAX = 2;

/** @typedef {import('./call-order.js').CallOrder} CallOrder */
/**
 * @typedef {object} Handle
 * @property {unknown} target
 * @property {string} [name]
 * @property {string} [consistency]
 * @property {boolean} [strictOrder]
 * @property {CallOrder} [order]
 */

class PendingCall extends Step {
  id = 0;
  deadline = 0;
  groupMax = Infinity; // the most calls that its group may have
  replySize = 0; // of a predecessor, from which a group estimates its own
  rounds = 0; // how many successive requests have left without it
  isSent = false;
  isSettled = false;
  linkId = -1; // while the call is in flight alone
  /** @type {(() => void) | undefined} */
  cancelTimer;
  /** @type {(() => void) | null | undefined} */
  releaseBudget;
  /** @type {import('./trace.js').Call | undefined} */
  span;

  /**
   * @param {Handle} handle
   * @param {CallOrder | undefined} order
   * @param {import('./request.js').Request} request
   * @param {number} size
   * @param {number} timeout
   * @param {(value: unknown) => void} resolve
   * @param {(error: unknown) => void} reject
   * @param {(value: any) => unknown} decode
   */
  constructor(handle, order, request, size, timeout, resolve, reject, decode) {
    super();
    this.handle = handle;
    this.order = order;
    this.request = request;
    this.footprint = order === undefined ? NO_KEYS : footprintOf(request);
    this.size = size;
    this.timeout = timeout;
    this.resolve = resolve;
    this.reject = reject;
    this.decode = decode;
  }

  // The earliest deadline that a request which contains this call may have.
  get earliestEnd() {
    return this.deadline - this.timeout * (1 - TIMEOUT_SHARE);
  }

  // Whether a backlog is forming, so that merging matters more than keeping calls independent.
  get isBehind() {
    return this.rounds >= ROUNDS_MAX;
  }

  // Whether the call can link the backlogs of several keys.
  get joinsBacklogs() {
    return this.isBehind && this.footprint.canMerge && this.footprint.keys.length > 1;
  }

  /** @param {number} time */
  hasTimeAt(time) {
    return this.deadline - time >= this.timeout * SHARE_LEFT_MIN;
  }
}

module.exports = { PendingCall };
