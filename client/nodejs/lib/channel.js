// Carries the messages between a host and a guest over a socket, a MessagePort or a child process's IPC channel.
// docs/sandboxes.md specifies the format.
'use strict';

const { byteLength } = require('./bytes.js');
const { KvError } = require('./errors.js');

const VERSION = 1;
const NEWLINE = 10;
const KEPT_MAX = 64 * 1024; // a larger line buffer is freed after its message
const SESSION_LENGTH_MAX = 64;
const CONTROL_LENGTH_MAX = 4096;
const NO_GUEST = ''; // the tag of a host that has not been greeted

/** @type {WeakMap<object, number>} */
const openChannels = new WeakMap();

/**
 * @typedef {object} Channel
 * @property {(text: string, onSent?: () => void) => void} send
 * @property {() => void} close
 * @property {boolean} [isReusable] whether other sessions may precede and follow this one
 * @property {boolean} [mayHaveBacklog] whether messages from before the channel was opened may still be delivered
 * @property {string} [session] the tag that a reusable channel puts on each message
 */

/**
 * @typedef {object} Receiver
 * @property {number} maxBytes of one message
 * @property {(text: string, session?: string) => boolean} accepts whether a message on a reusable channel is for this session
 * @property {(text: string, session?: string) => void} onMessage
 * @property {(error: KvError) => void} onEnd may be called more than once, but never synchronously by openChannel()
 */

const closed = (message = 'the channel between the sandbox and its host is closed') => new KvError('CLOSED', message);

/**
 * The reason for a normal end, which every invocation has. It gets no stack trace, because that costs as much as a call.
 * @param {string} [message]
 */
function sessionEnded(message) {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, 'stackTraceLimit', 0); // Unlike an assignment, this does not throw if a sandbox has frozen Error.
  try {
    return closed(message);
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  }
}

/** @param {number} maxBytes */
const tooLong = (maxBytes) => new KvError('TOO_BIG', `a message exceeds the channel's limit of ${maxBytes} bytes`);

/**
 * Returns the type of a message that is short enough to start or end a session.
 * @param {string} text
 * @returns {unknown}
 */
function peekType(text) {
  try {
    return text.length <= CONTROL_LENGTH_MAX ? JSON.parse(text).type : undefined;
  } catch {
    return undefined;
  }
}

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
  /** @type {(chunk: Buffer, start: number, end: number) => void} */
  const keep = (chunk, start, end) => {
    if (size + end - start > line.length) {
      line = Buffer.concat([line], Math.min(maxBytes, 2 * (size + end - start)));
    }
    size += chunk.copy(line, size, start, end);
  };
  stream.on('data', (data) => {
    const chunk = typeof data === 'string' ? Buffer.from(data) : data;
    for (let start = 0; start < chunk.length && !stream.destroyed;) {
      const newline = chunk.indexOf(NEWLINE, start);
      const end = newline < 0 ? chunk.length : newline;
      if (size + end - start > maxBytes) {
        onEnd(tooLong(maxBytes));
        return;
      }
      if (newline < 0) {
        keep(chunk, start, end);
      } else if (size === 0) {
        onMessage(chunk.toString('utf8', start, end));
      } else {
        keep(chunk, start, end);
        const text = line.toString('utf8', 0, size);
        size = 0;
        line = line.length > KEPT_MAX ? Buffer.alloc(0) : line;
        onMessage(text);
      }
      start = end + 1;
    }
  });
  for (const event of ['end', 'close', 'error']) {
    stream.on(event, () => onEnd(closed()));
  }
  return {
    send(text, onSent) {
      // A callback costs a tick, so the first message in the stream's buffer counts as sent.
      const isFirst = stream.writableLength === 0;
      stream.write(`${text}\n`, isFirst ? undefined : onSent);
      if (isFirst) {
        onSent?.();
      }
    },
    close: () => void stream.destroy(),
  };
}

/**
 * The characters are copied, because a slice would keep the whole string in memory.
 * @param {string} tag
 */
const shortTag = (tag) => (tag.length > SESSION_LENGTH_MAX ? [...tag.slice(0, SESSION_LENGTH_MAX)].join('') : tag);

/**
 * A port may carry other traffic and other sessions, so messages are wrapped and closing only detaches from it.
 * @param {any} port
 * @param {Receiver} receiver
 * @returns {Channel}
 */
function overPort(port, { maxBytes, accepts, onMessage, onEnd }) {
  const end = () => onEnd(closed());
  /** @param {any} message */
  const receive = (message) => {
    const text = message?.invokeKv;
    const session = typeof message?.session === 'string' ? shortTag(message.session) : undefined;
    if (typeof text !== 'string' || !accepts(text, session)) {
      return;
    }
    if (byteLength(text) > maxBytes) {
      onEnd(tooLong(maxBytes));
    } else {
      onMessage(text, session);
    }
  };
  const count = () => openChannels.get(port) ?? 0;
  // A port on which the application does not listen queues its messages between sessions.
  const mayHaveBacklog = (port.listenerCount?.('message') ?? 0) <= count();
  openChannels.set(port, count() + 1);
  const listeners = Object.entries({ message: receive, close: end, disconnect: end, exit: end });
  listeners.forEach(([event, listener]) => port.on(event, listener));
  return {
    isReusable: true,
    mayHaveBacklog,
    session: NO_GUEST,
    send(text, onSent) {
      const message = { invokeKv: text, session: this.session };
      try {
        if (typeof port.postMessage === 'function') {
          port.postMessage(message);
          onSent?.();
        } else {
          port.send(message, (/** @type {unknown} */ error) => (error ? end() : onSent?.()));
        }
      } catch {
        void Promise.resolve().then(end);
      }
    },
    close() {
      listeners.forEach(([event, listener]) => port.off(event, listener));
      openChannels.set(port, count() - 1);
    },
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

module.exports = { closed, NO_GUEST, openChannel, peekType, sessionEnded, tooLong, VERSION };
