// A project's child process, with the part of the Worker interface that project.js uses. The process receives neither
// credentials nor node addresses: its `kv` is served over a socket on file descriptor 3.
'use strict';

const { spawn } = require('node:child_process');
const { EventEmitter } = require('node:events');

const { serveKv } = require('invoke-kv/host');

class Sandbox extends EventEmitter {
  #child;
  #ended;

  /**
   * @param {string[]} program the script and its arguments
   * @param {import('invoke-kv').Kv} kv
   * @param {string[]} launcher a command that confines the process and then executes it
   * @param {import('node:worker_threads').WorkerOptions} options
   */
  constructor(program, kv, launcher, { execArgv = [], env, resourceLimits, stdout, stderr }) {
    super();
    const heapMb = resourceLimits?.maxOldGenerationSizeMb;
    const heap = heapMb === undefined ? [] : [`--max-old-space-size=${heapMb}`];
    const [command, ...words] = [...launcher, process.execPath, ...heap, ...execArgv, ...program];
    const child = spawn(command, words, {
      env: typeof env === 'object' ? env : { PATH: process.env.PATH }, // the host's environment may hold secrets
      stdio: ['ignore', stdout ? 'ignore' : 'inherit', stderr ? 'ignore' : 'inherit', 'pipe', 'ipc'],
      serialization: 'advanced',
    });
    this.#child = child;
    child.on('error', (error) => this.emit('error', error));
    const session = serveKv(kv, /** @type {import('node:stream').Duplex} */ (child.stdio[3]));
    const released = session.closed.then(() => child.kill('SIGKILL')); // without a kv, the process must start again
    child.on('message', (message) => {
      try {
        this.emit('message', message);
      } catch {
        this.emit('error', new Error('the sandbox process sent an invalid message'));
        child.kill('SIGKILL');
      }
    });
    child.on('exit', (_, signal) => {
      void session.close();
      if (signal !== null && signal !== 'SIGKILL') {
        this.emit('error', new Error(`the process was ended by ${signal}`));
      }
    });
    const exited = new Promise((resolve) => child.on('close', () => resolve(this.emit('exit'))));
    this.#ended = Promise.all([exited, released]);
  }

  /** @param {object} message */
  postMessage(message) {
    this.#child.send(message, () => {}); // 'exit' reports a process that is gone
  }

  async terminate() {
    this.#child.kill('SIGKILL');
    await this.#ended;
  }
}

module.exports = { Sandbox };
