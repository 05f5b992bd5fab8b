// Calls that leave as one request.
//
// A write that is already on its way can overtake an earlier one that has to be retried, so only one request for a key
// may be in flight. To keep a burst fast, the calls that wait for each other are merged into a transaction, which
// runs them in order and is retried as a whole. Identical repeatable reads in a row share one command.
'use strict';

const { copy } = require('./bytes.js');
const { Failure } = require('./fetch-failure.js');
const { PendingCall } = require('./pending-call.js');
const { Op } = require('./protocol.js');
const { Request } = require('./request.js');
const { toResult } = require('./resp.js');
const { isUint8Array } = require('./types.js');

const COMMANDS_MAX = 4096;
const WORDS_MAX = 32768;
const SIZE_MAX = 4 * 1024 * 1024;
const SMALL_REPLY_BYTES = 256; // an error is the longest
const TRANSACTION_REPLY_MAX = 65 * 1024 * 1024;
const DATA_BYTES_GOAL = 1024 * 1024; // the server stores the reply of a write until the client acknowledges it
const FIRST_DATA_REPLIES = 16; // until their size is known

/** @typedef {PendingCall} Call */

/** @type {(value: unknown) => unknown} */
const clone = (value) => (isUint8Array(value) ? copy(value) : Array.isArray(value) ? value.map(clone) : value);

/**
 * A session must see the requests that carry its calls, or its later reads could miss them.
 * @param {Call['handle']} handle
 */
const hasSession = (handle) => handle.consistency === 'session';

/** @type {(value: any) => number} */
const sizeOf = (value) => (Array.isArray(value) ? value.reduce((sum, item) => sum + sizeOf(item), 0) : 16 + (value?.length ?? 0));

/**
 * Whether a call can share a transaction with writes. A transaction has only one version, and a reply above maxReply
 * would leave the outcome of the writes unknown.
 * @param {import('./footprint.js').Footprint} footprint
 * @param {number} maxReply
 */
const mergesWithWrites = ({ canMerge, returnsVersion, returnsData }, maxReply) =>
  canMerge && !returnsVersion && !(returnsData && maxReply < TRANSACTION_REPLY_MAX);

class CallGroup {
  /** @type {Call[]} in an order that respects their dependencies */
  calls = [];
  /** @type {(number | undefined)[]} for each call, the position of its request; none if the call has already ended */
  #positions = [];
  /** @type {Request[]} */
  #requests = [];
  /** @type {Call | undefined} */
  #last;
  /** @type {Map<Call, number>} */
  #met = new Map(); // how many predecessors of a call are in the group
  #handle; // that sends the transaction
  #maxReply;
  #expire;
  #commands = 0;
  #words = 0;
  #size = 0;
  #dataReplies = 0;
  #dataRepliesMax;
  #callsMax = Infinity;
  #writes = false;
  #allowsWrites = true;
  #firstWriteDeadline = Infinity;
  #lastDeadline = 0;
  #earliestEnd; // the earliest deadline of the request that every call accepts

  /**
   * @param {Call} first one that waits for nothing
   * @param {number} maxReply
   * @param {number} time
   * @param {(call: Call) => void} expire settles a call if it has too little time left to be sent
   */
  constructor(first, maxReply, time, expire) {
    this.#handle = first.handle;
    this.#expire = expire;
    this.#earliestEnd = time;
    this.#maxReply = maxReply;
    this.#dataRepliesMax = first.replySize > 0 ? Math.max(1, DATA_BYTES_GOAL / first.replySize) : FIRST_DATA_REPLIES;
    this.#add(first);
    this.#addFollowers(0);
  }

  get isTransaction() {
    return this.#requests.length > 1;
  }

  get handle() {
    return this.isTransaction ? this.#handle : this.calls[0].handle;
  }

  // A write needs the link's verdict on its outcome, so only a backlog's request can outlast a write's deadline.
  get deadline() {
    return this.#writes ? Math.max(this.#firstWriteDeadline, this.#earliestEnd) : this.#lastDeadline;
  }

  /**
   * Takes a call that waits for nothing, and as many of its followers as fit. Returns false if the call does not fit.
   * @param {Call} call
   */
  absorb(call) {
    const from = this.calls.length;
    if (!this.#accepts(call)) {
      return false;
    }
    this.#add(call);
    this.#addFollowers(from);
    return true;
  }

  /** @param {number} from */
  #addFollowers(from) {
    const met = this.#met;
    const rounds = this.calls[0].rounds + 1;
    for (let i = from; i < this.calls.length; i++) {
      for (const follower of this.calls[i].followers) {
        if (follower instanceof PendingCall) {
          const count = follower.waits === 1 ? 1 : met.set(follower, (met.get(follower) ?? 0) + 1).get(follower);
          this.#expire(follower);
          if (count === follower.waits && (follower.isSettled || this.#accepts(follower))) {
            this.#add(follower);
          } else {
            follower.rounds = Math.max(follower.rounds, rounds);
          }
        }
      }
    }
  }

  /** @param {Call} call */
  #repeatsLast(call) {
    return call.footprint.isRepeatable && call.handle === this.#last?.handle && call.request.equals(this.#last.request);
  }

  /** @param {Call} call */
  #accepts(call) {
    const { footprint, request } = call;
    const [first] = this.calls;
    const writes = this.#writes || footprint.writes;
    const firstWriteDeadline = Math.min(this.#firstWriteDeadline, footprint.writes ? call.deadline : Infinity);
    const mixesSessions = call.handle !== this.#handle && hasSession(call.handle) && hasSession(this.#handle);
    if (mixesSessions || this.calls.length >= Math.min(this.#callsMax, call.groupMax) ||
      (!first.isBehind && firstWriteDeadline < Math.max(this.#earliestEnd, call.earliestEnd))) {
      return false;
    }
    if (this.#repeatsLast(call)) {
      return true;
    }
    const dataReplies = this.#dataReplies + Number(footprint.returnsData);
    return footprint.canMerge && first.footprint.canMerge && (!writes || (this.#allowsWrites && mergesWithWrites(footprint, this.#maxReply))) &&
      dataReplies <= this.#dataRepliesMax && this.#size + call.size <= SIZE_MAX && this.#words + request.parts.length <= WORDS_MAX &&
      this.#commands + (request.counts.length || 1) <= Math.min(COMMANDS_MAX, this.#maxReply / SMALL_REPLY_BYTES);
  }

  /** @param {Call} call */
  #add(call) {
    const { footprint, request } = call;
    this.calls.push(call);
    call.isSent = true;
    if (call.isSettled) {
      this.#positions.push(undefined);
      return;
    }
    if (!this.#repeatsLast(call)) {
      this.#last = call;
      this.#requests.push(request);
      this.#commands += request.counts.length || 1;
      this.#words += request.parts.length;
      this.#size += call.size;
      this.#dataReplies += Number(footprint.returnsData);
      this.#writes ||= footprint.writes;
      this.#allowsWrites &&= mergesWithWrites(footprint, this.#maxReply);
      this.#handle = hasSession(call.handle) ? call.handle : this.#handle;
    }
    this.#positions.push(this.#requests.length - 1);
    this.#callsMax = Math.min(this.#callsMax, call.groupMax);
    this.#firstWriteDeadline = Math.min(this.#firstWriteDeadline, footprint.writes ? call.deadline : Infinity);
    this.#lastDeadline = Math.max(this.#lastDeadline, call.deadline);
    this.#earliestEnd = Math.max(this.#earliestEnd, call.earliestEnd);
  }

  toRequest() {
    if (!this.isTransaction) {
      return this.#requests[0];
    }
    /** @type {import('./request.js').Word[][]} */
    const commands = [];
    this.#requests.forEach((request) => request.commands().forEach((words) => commands.push(words)));
    return Request.transaction(commands);
  }

  /**
   * Returns what each call would have received alone, and the size of the largest reply. If reads exceed the limit on
   * a transaction's reply, the list ends before the first of them.
   * @param {any} reply
   * @returns {{ results: { value?: unknown, error?: Error }[], replySize: number }}
   */
  split(reply) {
    if (!this.isTransaction) {
      return { results: this.calls.map((_, i) => ({ value: i === 0 ? reply : clone(reply) })), replySize: sizeOf(reply) };
    }
    if (!Array.isArray(reply) || reply.length !== this.#commands) {
      throw new Failure(this.#writes ? 'UNKNOWN_OUTCOME' : 'PROTOCOL', 'the reply does not match the transaction').toError();
    }
    let at = 0;
    const replies = this.#requests.map(({ op, counts }) => (op === Op.TRANSACTION ? reply.slice(at, (at += counts.length)) : reply[at++]));
    const isCut = (/** @type {any} */ own) => [own].flat().some((element) => element?.error?.startsWith('TOOBIG'));
    const results = [];
    for (const position of this.#positions) {
      const own = position === undefined ? null : replies[position];
      if (!this.#writes && isCut(own)) {
        break;
      }
      results.push(own?.error === undefined
        ? { value: toResult(own, this.#requests[position ?? 0].asBytes) }
        : { error: Failure.ofReply(own.error).toError() });
    }
    return { results, replySize: this.#dataReplies > 0 ? Math.max(...replies.map(sizeOf)) : 0 };
  }
}

module.exports = { CallGroup, mergesWithWrites };
