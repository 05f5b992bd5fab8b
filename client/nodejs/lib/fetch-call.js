// One call over HTTP, across all its attempts.
'use strict';

const { kindOf } = require('./command-link.js');
const { KvError } = require('./errors.js');
const { Failure } = require('./fetch-failure.js');
const { toWire } = require('./wire.js');

/** @type {number[]} */
const NO_NUMBERS = [];

class Call {
  #queuing; // MULTI and the commands of a transaction
  #last; // the command itself, or EXEC
  /** @type {{ session: import('./fetch-sessions.js').Session, sequence: number } | undefined} */
  once;
  /** @type {import('./fetch-order.js').Place | undefined} */
  place;
  /** @type {number[]} */
  after = NO_NUMBERS; // the sequence numbers of the calls that the current attempt must follow
  /** @type {{ sequence: number, after: number[] }[]} */
  relays = []; // sent ahead of the current attempt, if it has too many predecessors to name
  omitsNumber = false; // A read that cannot go through the log keeps its number, which later calls may have named.
  /** @type {string | undefined} */
  pinnedNode;
  /** @type {string | undefined} */
  sentTo; // the node that has the attempt in flight
  /** @type {(() => unknown) | undefined} */
  cancelAttempt;
  /** @type {Failure | undefined} */
  failure; // of the latest attempt
  attempts = 0;
  #misconfigured = 0;
  stalls = 0;
  mayHaveRun = false;
  isOver = false;
  hasDefaultTimeout = false; // Neither the caller nor its kv has set one.
  hasSpoiledRequest = false; // A request that it shared has failed as a whole.

  /**
   * @param {Uint8Array[][]} commands
   * @param {number} timeout
   * @param {boolean} [isTransaction]
   */
  constructor(commands, timeout, isTransaction = false) {
    const kinds = commands.map(kindOf);
    const texts = commands.map((words) => JSON.stringify(toWire(words)));
    // WATCHVER is the only connection command that a transaction contains, and it changes nothing.
    const isAction = kinds.includes('action') || (!isTransaction && kinds[0] === 'connection');
    /** @type {'read' | 'write' | 'action'} An action must not be repeated if it may have run. */
    this.kind = kinds.includes('write') ? 'write' : 'read';
    if (isAction) {
      this.kind = 'action';
    }
    this.#queuing = isTransaction ? `["MULTI"],${texts.join()},` : '';
    this.#last = isTransaction ? '["EXEC"]' : texts[0];
    this.replyCount = isTransaction ? commands.length + 2 : 1;
    this.size = this.#queuing.length + this.#last.length;
    this.timeout = timeout;
    this.isTransaction = isTransaction;
    this.needsLeader = isTransaction;
    // A refused EXEC can leave its transaction open, which would swallow the commands of other calls.
    this.isAlone = isTransaction || isAction;
  }

  get isLoggedRead() {
    return this.kind === 'read' && this.once !== undefined && !this.omitsNumber;
  }

  // A read or a script has a number only to keep its order.
  get isNumberedForOrder() {
    return this.isLoggedRead || (this.once !== undefined && this.place?.isScript === true);
  }

  // Returns the commands as JSON arrays, separated by commas.
  encode() {
    const once = this.omitsNumber ? undefined : this.once;
    const prefix = once?.session.prefix(once.sequence).map((word) => `${JSON.stringify(word)},`).join('') ?? '';
    // AFTER lets a read go through the log, and the session omit a large result, so it names the number 0 if it has to.
    const after = this.after.length > 0 || this.isNumberedForOrder ? `"AFTER","${this.after.join() || 0}",` : '';
    const relays = this.relays.map((relay) => `${JSON.stringify(once?.session.emptyRead(relay.sequence, relay.after))},`).join('');
    return `${relays}${this.#queuing}[${prefix}${after}${this.#last.slice(1)}`;
  }

  /**
   * Records a failed attempt, and throws the call's error unless it should be repeated.
   * @param {Failure} failure
   * @param {number} nodes how many the store has
   */
  noteFailure(failure, nodes) {
    this.sentTo = undefined;
    this.cancelAttempt = undefined;
    this.failure = failure;
    this.stalls += failure.code === 'TIMEOUT' ? 1 : 0;
    this.needsLeader ||= failure.code === 'STALE';
    this.mayHaveRun = failure.mayHaveRun || (this.isLoggedRead && failure.prefix === 'FORGOTTEN') || (this.mayHaveRun && !failure.isResult);
    // A logged read that may have run has let its successors run, so a new read could see their writes.
    const needsNumber = this.kind !== 'read' ? this.mayHaveRun : this.isLoggedRead && this.mayHaveRun && this.place?.isFollowed;
    if (failure.prefix === 'NOSESSION' && this.once !== undefined) {
      this.once.session.isGone = true;
      this.releaseNumber();
    }
    if (this.isLoggedRead && !needsNumber && !failure.isTransient && !failure.isResult) {
      this.omitsNumber = true; // The cause may affect only writes, as a full disk does.
      return;
    }
    if (this.isLoggedRead && failure.prefix === 'FORGOTTEN') {
      throw new KvError('TIMEOUT', 'the reply to the read was lost, and a later write has changed its result', true);
    }
    const isSafe = !needsNumber || this.once !== undefined;
    if (!isSafe || !(failure.isTransient || (failure.isMisconfigured && ++this.#misconfigured <= nodes))) {
      throw this.errorAfter(failure);
    }
  }

  /** @param {Failure} failure why the call ends; a node's text is left out because this message is traced */
  errorAfter(failure) {
    return this.kind !== 'read' && (this.mayHaveRun || this.sentTo !== undefined)
      ? new KvError('UNKNOWN_OUTCOME', `the write may or may not have been applied: ${failure.prefix || failure.message}`)
      : failure.toError();
  }

  /** @returns {KvError} */
  timeoutError() {
    const opening = this.once?.session.id === '' ? this.once.session.opening : undefined;
    return this.errorAfter(opening?.failure ?? this.failure ?? new Failure('TIMEOUT', `no answer from ${this.sentTo ?? 'the cluster'} by the deadline`));
  }

  releaseNumber() {
    this.once?.session.release(this.once.sequence);
    this.once = undefined;
  }

  end() {
    this.isOver = true;
    this.cancelAttempt?.();
    this.releaseNumber();
  }
}

module.exports = { Call };
