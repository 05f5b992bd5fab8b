// Limits the large request bodies that a store has in flight, so that uploads on a slow link finish one after another.
//
// fetch() does not report when a body has been sent, so a slow link looks like a shard that does not answer. The limit
// therefore gives way whenever it might be what delays a request: it grows while answers are prompt, and it is lifted
// when they stop.
'use strict';

const { clearTimeout, now, setTimeout } = require('./runtime.js');

const LARGE_SIZE = 16 * 1024; // Smaller bodies never wait.
const WINDOW_FIRST = 768 * 1024; // takes a third of a second at 20 Mbit/s
const CHARGE_MAX = WINDOW_FIRST / 8; // The requests of one kv cannot fill the window.
const PROMPT_MS = 200; // plus the fastest round trip
const SILENCE_MS = 500; // plus two such round trips, because prompt answers can double the window

/** @typedef {{ charge: number, start: () => void }} Upload */

class Uploads {
  #window = WINDOW_FIRST;
  #charged = 0;
  /** @type {Set<Upload>} */
  #counted = new Set();
  /** @type {Map<string, Set<Upload>>} */
  #waiting = new Map(); // by project; the projects take turns
  /** @type {number | undefined} */
  #roundTripMs;
  #activeAt = 0; // when an upload last started or ended
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * Calls `send` when there is room for the body.
   * @param {string} project
   * @param {number} size
   * @param {number} waitMaxMs
   * @param {() => Promise<boolean>} send resolves to whether a node has answered, and never rejects
   */
  run(project, size, waitMaxMs, send) {
    /** @type {Upload} */
    const upload = {
      charge: Math.min(size, CHARGE_MAX),
      start: () => {
        const began = now();
        clearTimeout(timer);
        void send().then((isAnswered) => this.#end(upload, isAnswered ? now() - began : undefined));
      },
    };
    const timer = size < LARGE_SIZE ? undefined : setTimeout(() => {
      this.#stopWaiting(project, upload);
      upload.start();
    }, waitMaxMs);
    if (size < LARGE_SIZE) {
      upload.start();
    } else {
      this.#waiting.set(project, (this.#waiting.get(project) ?? new Set()).add(upload));
      this.#startWaiting();
    }
  }

  /**
   * @param {string} project
   * @param {Upload} upload
   */
  #stopWaiting(project, upload) {
    const uploads = this.#waiting.get(project);
    this.#waiting.delete(project);
    if (uploads?.delete(upload) && uploads.size > 0) {
      this.#waiting.set(project, uploads);
    }
  }

  #startWaiting() {
    const silentAt = () => this.#activeAt + SILENCE_MS + 2 * (this.#roundTripMs ?? 0);
    const isSilent = this.#charged >= this.#window && now() >= silentAt();
    if (isSilent) {
      this.#counted.clear();
      this.#charged = 0;
    }
    for (const [project, [upload]] of this.#waiting) {
      if (this.#charged >= this.#window) {
        break;
      }
      if (!isSilent) {
        this.#counted.add(upload);
        this.#charged += upload.charge;
        this.#activeAt = now();
      }
      this.#stopWaiting(project, upload);
      upload.start();
    }
    clearTimeout(this.#timer);
    this.#timer = this.#waiting.size > 0 ? setTimeout(() => this.#startWaiting(), Math.max(1, silentAt() - now())) : undefined;
  }

  /**
   * @param {Upload} upload
   * @param {number | undefined} answerMs
   */
  #end(upload, answerMs) {
    if (answerMs !== undefined) {
      this.#roundTripMs = Math.min(this.#roundTripMs ?? answerMs, answerMs);
    }
    if (this.#counted.delete(upload)) {
      const isPrompt = answerMs !== undefined && answerMs < (this.#roundTripMs ?? 0) + PROMPT_MS;
      this.#charged -= upload.charge;
      this.#activeAt = now();
      if (this.#waiting.size > 0) {
        this.#window += isPrompt ? upload.charge : 0;
        this.#startWaiting();
      } else if (this.#counted.size === 0) {
        this.#window = WINDOW_FIRST;
      }
    }
  }
}

module.exports = { Uploads };
