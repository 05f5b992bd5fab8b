// The channels between the host and the guest of `bench/run functions`. They check and limit nothing.
'use strict';

const { EventEmitter } = require('node:events');

/** @typedef {import('node:stream').Duplex} Duplex */

/**
 * Passes each line of JSON to `receive`, and returns a function that sends one.
 * @param {Duplex} socket
 * @param {(message: any) => unknown} receive
 * @returns {(message: unknown) => void}
 */
function overLines(socket, receive) {
  let rest = '';
  socket.setEncoding('utf8').on('data', (text) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    lines.forEach((line) => receive(JSON.parse(line)));
  });
  return (message) => void socket.write(`${JSON.stringify(message)}\n`);
}

/**
 * A platform's event channel to a sandbox, which outlives its invocations. The events named `message` make it the port
 * of docs/platforms.md.
 */
class Sandbox extends EventEmitter {
  /** @param {Duplex} socket */
  constructor(socket) {
    super();
    this.post = overLines(socket, ({ event, payload }) => this.emit(event, payload));
  }

  /** @param {unknown} payload */
  postMessage(payload) {
    this.post({ event: 'message', payload });
  }
}

module.exports = { overLines, Sandbox };
