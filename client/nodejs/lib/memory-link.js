// Requests of an in-memory kv: takes what lib/batch.js sends to the addon, and answers from rows here.
//
// A request takes effect when it is made, and its answer comes in a microtask, which tests with fake timers
// do not hold back.
'use strict';

const { CommandLink } = require('./command-link.js');
const { errorOf } = require('./errors.js');
const { run } = require('./memory-commands.js');
const { Refusal, Rows, stringOrNull } = require('./memory-rows.js');
const { checkWords } = require('./memory-words.js');
const { EventType, Op, WATCH_PREFIX_MAX } = require('./protocol.js');

/** @typedef {import('./memory-commands.js').Answer} Answer */
/** @typedef {{resolve: (value: any) => void, reject: (error: any) => void, decode: (value: any) => any}} Waiting */
/** @typedef {{told: (type: number, event: [number, number, string, string, string]) => void}} Watch */

const WATCH_VERSION = Buffer.from('WATCHVER');
const HISTORY_MAX = 65536; // events that a watch can still begin with
const TIMER_MAX = 2 ** 31 - 1;
const PROGRESS_MS = 5000; // at most between two events of a watch
const NUMBERS = new Map([['NOPROJECT', 20], ['QUOTA', 22], ['TOOBIG', 23]]); // of errors; all others are REFUSED

/**
 * As the addon hands answers on.
 * @param {Answer} answer
 * @param {boolean} [asBytes] strings as Buffers
 * @returns {any}
 */
function valueOf(answer, asBytes = false) {
  if (Array.isArray(answer)) {
    return answer.map((element) => (element === true ? 'OK' : valueOf(element, asBytes)));
  }
  if (typeof answer === 'bigint') {
    return Number.isSafeInteger(Number(answer)) ? Number(answer) : answer;
  }
  if (answer instanceof Uint8Array) {
    const bytes = Buffer.from(answer);
    return asBytes ? bytes : bytes.toString();
  }
  return answer;
}

/** @param {unknown} error */
function failureOf(error) {
  return error instanceof Refusal ? errorOf(NUMBERS.get(error.prefix) ?? 26, error.message) : error;
}

class MemoryLink extends CommandLink {
  keepsOrder = true;
  /** @type {Map<number, Waiting>} */
  #waiting = new Map();
  #lastId = 0;
  #rows;
  #clock;
  #file;
  /** @type {{index: number, kind: string, key: string}[]} */
  #history = [];
  #forgotten = 0; // index up to which the history has been dropped
  /** @type {Map<number, string>} */
  #prefixes = new Map(); // of the watches
  /** @type {Set<{key: string, value: Buffer, isHeld: boolean, onLost: () => void}>} */
  #locks = new Set();
  /** @type {Set<{ at: number, run: () => void }>} */
  #alarms = new Set();
  #isTold = true; // watches know that there is nothing more
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  /** @type {NodeJS.Timeout | undefined} */
  #silence;

  /**
   * @param {string} project
   * @param {number | undefined} quota
   * @param {() => number} clock
   * @param {import('./memory-file.js').MemoryFile} [file]
   */
  constructor(project, quota, clock, file) {
    super();
    this.closed = false;
    this.timeout = 5000;
    /** @type {Map<number, Watch>} */
    this.watches = new Map();
    this.#clock = clock;
    this.#rows = new Rows(project, quota, clock, (index, kind, key) => this.#changed(index, kind, key));
    this.#file = file;
    file?.load(this.#rows);
    this.#forgotten = file === undefined ? 0 : this.#rows.index; // The changes of earlier runs cannot be watched.
  }

  // --- what lib/kv.js writes -----------------------------------------------------------------------

  /**
   * @param {number} op
   * @param {number} _project
   * @param {number} _timeout
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   * @param {Waiting['resolve']} resolve
   * @param {Waiting['reject']} reject
   * @param {Waiting['decode']} decode
   */
  add(op, _project, _timeout, size, valueSize, number, extra, resolve, reject, decode) {
    const id = ++this.#lastId;
    this.#waiting.set(id, { resolve, reject, decode });
    try {
      const { commands, asBytes } = /** @type {{ commands: Buffer[][], asBytes: boolean, parts: Buffer[] }} */ (this.takeRequest(op, size, valueSize, number, extra));
      this.#rows.begin();
      const value = valueOf(op === Op.TRANSACTION ? this.#transaction(commands) : this.#run(commands[0]), asBytes);
      if (this.#file?.hasUnsavedChanges) {
        this.#saveBeforeAnswer(id);
      }
      this.#settle(id, ({ resolve: done, decode: made }) => done(made(value)));
    } catch (error) {
      this.#settle(id, ({ reject: failed }) => failed(failureOf(error)));
    }
    this.#settleWatches();
    this.#checkLocks();
    return id;
  }

  /**
   * Concurrent writes share one save. A write whose caller has stopped waiting is saved too. After a failed save, even
   * a read saves first, because the retry of a call such as deletePrefix() may find nothing left to write.
   * @param {number} id
   */
  #saveBeforeAnswer(id) {
    void Promise.resolve().then(() => {
      try {
        this.#file?.save(this.#rows);
      } catch (error) {
        this.#waiting.get(id)?.reject(error);
        this.#waiting.delete(id);
      }
    });
  }

  /** @param {number} id */
  abandon(id) {
    this.#waiting.delete(id);
  }

  /**
   * @param {number} id
   * @param {(waiting: Waiting) => void} tell
   */
  #settle(id, tell) {
    void Promise.resolve().then(() => {
      const waiting = this.#waiting.get(id);
      this.#waiting.delete(id);
      try {
        if (waiting !== undefined) {
          tell(waiting);
        }
      } catch (error) {
        waiting?.reject(error);
      }
    });
  }

  // --- requests as commands --------------------------------------------------------------------------

  /** @param {Buffer[]} words */
  #run(words) {
    checkWords(words);
    return run(this.#rows, words);
  }

  /**
   * As on a server, only an exceeded limit undoes the other commands.
   * @param {Buffer[][]} all
   * @returns {any}
   */
  #transaction(all) {
    all.forEach(checkWords);
    const isWatch = (/** @type {Buffer[]} */ [name]) => name.equals(WATCH_VERSION);
    if (!all.filter(isWatch).every(([, key, version]) => (this.#rows.find(key.toString('latin1'))?.version ?? 0) === Number(version))) {
      return null;
    }
    const commands = all.filter((words) => !isWatch(words));
    return this.#rows.allOrNothing(() => commands.map((words) => {
      try {
        return run(this.#rows, words);
      } catch (error) {
        if (error instanceof Refusal && !error.message.startsWith('TOOBIG')) {
          return { error: error.message };
        }
        throw error;
      }
    }));
  }

  // --- watches -----------------------------------------------------------------------------------------

  /**
   * @param {number} _project
   * @param {string} prefix
   * @param {number} from
   */
  openWatch(_project, prefix, from) {
    const bytes = Buffer.from(prefix);
    if (bytes.length > WATCH_PREFIX_MAX) {
      return -1;
    }
    const number = ++this.#lastId;
    const start = from > 0 ? from : this.#rows.index;
    const missed = this.#history.filter(({ index }) => index > start);
    this.#tell(number, EventType.READY, start);
    if (start < this.#forgotten) {
      this.#tell(number, EventType.GAP, this.#forgotten);
    }
    this.#prefixes.set(number, bytes.toString('latin1'));
    missed.forEach((event) => this.#tellChange(number, event));
    if (this.#silence === undefined) {
      this.#silence = setInterval(() => this.#tellProgress(), PROGRESS_MS);
      this.#silence.unref?.();
    }
    this.#watchClock();
    return number;
  }

  /** @param {number} number */
  closeWatch(number) {
    this.#prefixes.delete(number);
    if (this.#prefixes.size === 0) {
      clearInterval(this.#silence);
      this.#silence = undefined;
    }
    this.#watchClock();
  }

  /**
   * @param {number} index
   * @param {string} kind
   * @param {string} key
   */
  #changed(index, kind, key) {
    const event = { index, kind, key };
    this.#file?.noteChange(kind, key);
    this.#history.push(event);
    if (this.#history.length > HISTORY_MAX) {
      this.#forgotten = this.#history[HISTORY_MAX / 2 - 1].index;
      this.#history = this.#history.filter((kept) => kept.index > this.#forgotten);
    }
    this.#prefixes.forEach((_, number) => this.#tellChange(number, event));
    this.#isTold = false;
  }

  // Behind the changes of one command.
  #settleWatches() {
    if (!this.#isTold) {
      this.#isTold = true;
      this.#tellProgress();
    }
    this.#watchClock();
  }

  #tellProgress() {
    this.#prefixes.forEach((_, number) => this.#tell(number, EventType.PROGRESS, this.#rows.index));
  }

  /**
   * @param {number} number
   * @param {{index: number, kind: string, key: string}} event
   */
  #tellChange(number, { index, kind, key }) {
    if (kind === 'clear' || key.startsWith(this.#prefixes.get(number) ?? '')) {
      this.#tell(number, EventType.CHANGE, index, kind, Buffer.from(key, 'latin1').toString());
    }
  }

  /**
   * @param {number} number
   * @param {number} type
   * @param {number} index
   */
  #tell(number, type, index, kind = '', key = '') {
    void Promise.resolve().then(() => this.watches.get(number)?.told(type, [0, index, kind, key, '']));
  }

  // --- locks ---------------------------------------------------------------------------------------------

  /**
   * Locks are renewed in real time, but this clock can jump past their expiry. The holder must learn of that before
   * another caller gets the lock.
   * @param {string} name
   * @param {string} text
   * @param {() => void} onLost
   */
  async trackLock(name, text, onLost) {
    const lock = { key: Buffer.from(name).toString('latin1'), value: Buffer.from(text), isHeld: false, onLost };
    this.#locks.add(lock);
    return () => void this.#locks.delete(lock);
  }

  #checkLocks() {
    for (const lock of this.#locks) {
      const value = stringOrNull(this.#rows.find(lock.key)?.value);
      if (value !== null && lock.value.equals(value)) {
        lock.isHeld = true;
      } else if (lock.isHeld) {
        lock.onLost();
      }
    }
  }

  // --- the clock -----------------------------------------------------------------------------------------

  /**
   * Calls `run` when this clock has advanced by `ms`. The result cancels the alarm.
   * @type {(ms: number, run: () => void) => () => void}
   */
  setAlarm(ms, run) {
    const alarm = { at: this.#clock() + ms, run };
    this.#alarms.add(alarm);
    this.#watchClock();
    return () => void this.#alarms.delete(alarm);
  }

  // Those who watch are told of a key that expires while nothing else happens.
  #watchClock() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    let next = this.#prefixes.size > 0 ? this.#rows.nextExpiry : Infinity;
    this.#alarms.forEach(({ at }) => (next = Math.min(next, at)));
    if (next < Infinity) {
      const left = Math.min(Math.max(next - this.#clock(), 1), TIMER_MAX);
      this.#timer = setTimeout(() => this.expire(), left);
      this.#timer.unref?.();
    }
  }

  // The file does not imply a jump of the clock, so keys that have expired this way would return in the next run.
  jump() {
    this.expire();
    this.#file?.noteChange('expire', '');
    this.#file?.save(this.#rows);
  }

  // Takes note of the time.
  expire() {
    this.#rows.begin();
    for (const alarm of [...this.#alarms]) {
      if (alarm.at <= this.#rows.now && this.#alarms.delete(alarm)) {
        alarm.run();
      }
    }
    this.#settleWatches();
    this.#checkLocks();
  }
}

module.exports = { MemoryLink };
