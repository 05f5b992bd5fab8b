// Carries the messages between a host and a guest over a socket, a MessagePort or a child process's IPC channel.
// docs/sandboxes.md specifies the format.
'use strict';

const { KvError } = require('./errors.js');

const VERSION = 1;
const NEWLINE = 10;
const KEPT_MAX = 64 * 1024; // a larger line buffer is freed after its message

/**
 * @typedef {object} Channel
 * @property {(text: string, onSent?: () => void) => void} send
 * @property {() => void} close
 */

/**
 * @typedef {object} Receiver
 * @property {number} maxBytes of one message
 * @property {(text: string) => void} onMessage
 * @property {(error: KvError) => void} onEnd may be called more than once, but never synchronously by openChannel()
 */

const closed = () => new KvError('CLOSED', 'the channel between the sandbox and its host is closed');

/** @param {number} maxBytes */
const tooLong = (maxBytes) => new KvError('TOO_BIG', `a message exceeds the channel's limit of ${maxBytes} bytes`);

/**
 * A stream carries one message per line and nothing else.
 * @param {import('node:stream').Duplex} stream
 * @param {Receiver} receiver
 * @returns {Channel}
 */
function overStream(stream, { maxBytes, onMessage, onEnd }) {
  // One growing buffer, because a list of tiny chunks would take far more memory than the limit.
  let line = Buffer.alloc(0);
  let size = 0;
  stream.on('data', (data) => {
    let rest = typeof data === 'string' ? Buffer.from(data) : data;
    while (rest.length > 0 && !stream.destroyed) {
      const newline = rest.indexOf(NEWLINE);
      const length = newline < 0 ? rest.length : newline;
      if (size + length > maxBytes) {
        onEnd(tooLong(maxBytes));
        return;
      }
      if (size + length > line.length) {
        line = Buffer.concat([line], Math.min(maxBytes, 2 * (size + length)));
      }
      size += rest.copy(line, size, 0, length);
      rest = rest.subarray(length + 1);
      if (newline >= 0) {
        const text = line.toString('utf8', 0, size);
        size = 0;
        line = line.length > KEPT_MAX ? Buffer.alloc(0) : line;
        onMessage(text);
      }
    }
  });
  for (const event of ['end', 'close', 'error']) {
    stream.on(event, () => onEnd(closed()));
  }
  return { send: (text, onSent) => void stream.write(`${text}\n`, onSent), close: () => void stream.destroy() };
}

/**
 * A port may carry other traffic, so messages are wrapped and closing only detaches from it.
 * @param {any} port
 * @param {Receiver} receiver
 * @returns {Channel}
 */
function overPort(port, { maxBytes, onMessage, onEnd }) {
  const end = () => onEnd(closed());
  /** @param {any} message */
  const receive = (message) => {
    const text = message?.invokeKv;
    if (typeof text === 'string' && Buffer.byteLength(text) > maxBytes) {
      onEnd(tooLong(maxBytes));
    } else if (typeof text === 'string') {
      onMessage(text);
    }
  };
  const listeners = Object.entries({ message: receive, close: end, disconnect: end, exit: end });
  listeners.forEach(([event, listener]) => port.on(event, listener));
  return {
    send(text, onSent) {
      try {
        if (typeof port.postMessage === 'function') {
          port.postMessage({ invokeKv: text });
          onSent?.();
        } else {
          port.send({ invokeKv: text }, (/** @type {unknown} */ error) => (error ? end() : onSent?.()));
        }
      } catch {
        void Promise.resolve().then(end);
      }
    },
    close: () => listeners.forEach(([event, listener]) => port.off(event, listener)),
  };
}

/**
 * @param {any} carrier
 * @param {Receiver} receiver
 */
function openChannel(carrier, receiver) {
  const has = (/** @type {string} */ method) => typeof carrier?.[method] === 'function';
  if (!has('on') || !has('off') || !['write', 'postMessage', 'send'].some(has)) {
    throw new TypeError('a channel must be a duplex stream, a MessagePort, a Worker, or a process with an IPC channel');
  }
  if (carrier.destroyed === true || carrier.connected === false) {
    void Promise.resolve().then(() => receiver.onEnd(closed()));
  }
  return has('write') ? overStream(carrier, receiver) : overPort(carrier, receiver);
}

module.exports = { closed, openChannel, tooLong, VERSION };
