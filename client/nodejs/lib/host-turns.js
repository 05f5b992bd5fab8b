// Gives one guest its turns for update(). The host ends each turn by its own clock, because the guest may hang or lie.
'use strict';

const { KvError } = require('./errors.js');
const { checkKey } = require('./host-input.js');
const { clearTimeout, setTimeout } = require('./runtime.js');
const { PATIENCE_MS, queueId, Turn } = require('./turns.js');

const EXTENSIONS_MAX = 3; // of PATIENCE_MS each, while the guest waits for the cluster

/** @typedef {{ key: string, turn: Turn, timer?: NodeJS.Timeout }} Request */

class HostTurns {
  #project;
  #limit;
  #hasCalls;
  /** @type {Map<number, Request>} */
  #requests = new Map();

  /**
   * @param {{ link: object, name: string, token: string }} project
   * @param {number} limit of the requests that have not been cancelled
   * @param {() => boolean} hasCalls whether the guest has calls in flight
   */
  constructor(project, limit, hasCalls) {
    this.#project = project;
    this.#limit = limit;
    this.#hasCalls = hasCalls;
  }

  /** @param {number} id */
  has(id) {
    return this.#requests.has(id);
  }

  /**
   * A guest gets one position in each queue, so it delays each other caller by at most one turn.
   * @param {number} id
   * @param {string} key
   * @param {() => void} onGranted
   */
  request(id, key, onGranted) {
    checkKey(key);
    if (this.#requests.size >= this.#limit || [...this.#requests.values()].some((other) => other.key === key)) {
      throw new KvError('BUSY', 'a sandbox can request one turn for each key, and at most maxCalls turns', true);
    }
    const { link, name, token } = this.#project;
    const request = { key, turn: new Turn(link, queueId(name, key, token)) };
    this.#requests.set(id, request);
    void request.turn.granted.then(() => {
      if (this.#requests.get(id) === request) {
        this.#expireLater(request, EXTENSIONS_MAX);
        onGranted();
      }
    });
  }

  /** @type {(request: Request, extensions: number) => void} */
  #expireLater(request, extensions) {
    request.timer = setTimeout(() => {
      if (extensions > 0 && this.#hasCalls()) {
        this.#expireLater(request, extensions - 1);
      } else {
        request.turn.end();
      }
    }, PATIENCE_MS);
  }

  /** @param {number} id */
  cancel(id) {
    const request = this.#requests.get(id);
    this.#requests.delete(id);
    clearTimeout(request?.timer);
    request?.turn.end();
  }

  close() {
    this.#requests.forEach((_, id) => this.cancel(id));
  }
}

module.exports = { HostTurns };
