// The state of one request of a store, from when it is made until it leaves its handle's order.
'use strict';

const { Step } = require('./call-order.js');
const { footprintOf } = require('./footprint.js');

const TIMEOUT_SHARE = 0.75; // A merged call gets at least this part of its timeout.
const TIME_LEFT_MIN_MS = 5; // A write that is sent later would only get an unknown outcome.

/** @type {import('./footprint.js').Footprint} */
const NO_KEYS = { keys: [], sharedKeys: [], prefix: undefined, writes: true, canMerge: false, returnsVersion: false, returnsData: true };

/** @typedef {import('./call-order.js').CallOrder} CallOrder */
/** @typedef {{ target: unknown, name: string | undefined, isEventual: boolean, order: CallOrder | undefined }} Handle */

class PendingCall extends Step {
  id = 0;
  deadline = 0;
  groupMax = Infinity; // the most calls that its group may have
  replySize = 0; // of a predecessor, from which a group estimates its own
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

  /** @param {number} time */
  hasTimeAt(time) {
    return this.deadline - time >= Math.min(TIME_LEFT_MIN_MS, this.timeout / 2);
  }
}

module.exports = { PendingCall };
