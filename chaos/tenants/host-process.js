// Starts host.js, sends it invocations, and freezes it.
'use strict';

const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { setTimeout: sleep } = require('node:timers/promises');

/**
 * @typedef {object} Request
 * @property {number} id
 * @property {string} name of the function
 * @property {string} project
 * @property {string} owner
 * @property {number[]} receipts
 * @property {{ token?: string, create: boolean, timeout: number, consistency: 'session' | 'linearizable' }} access
 */

class HostProcess {
  // A frozen host could not notice that its parent has died.
  #child = spawn('setpriv', ['--pdeathsig', 'KILL', process.execPath, require.resolve('./host.js')], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  /** @type {Map<number, { request: Request, resolve: (calls: import('./checker.js').Call[]) => void }>} */
  running = new Map();

  /** @param {object} options for connect() */
  async start(options) {
    this.#child.on('exit', (status, signal) => {
      if (status !== 0) {
        throw new Error(`a host ended with ${signal ?? status}`);
      }
    });
    this.#child.send(options);
    await once(this.#child, 'message');
    this.#child.on('message', (/** @type {any} */ { id, calls }) => {
      this.running.get(id)?.resolve(calls);
      this.running.delete(id);
    });
    return this;
  }

  /** @type {(request: Request) => Promise<import('./checker.js').Call[]>} */
  run(request) {
    this.#child.send(request);
    return new Promise((resolve) => this.running.set(request.id, { request, resolve }));
  }

  /** @param {number} ms */
  async freeze(ms) {
    this.#child.kill('SIGSTOP');
    await sleep(ms);
    this.#child.kill('SIGCONT');
  }

  async stop() {
    this.#child.disconnect();
    await once(this.#child, 'exit');
  }
}

module.exports = { HostProcess };
