// Who listens to requests: people who set DEBUG=invoke-kv, and OpenTelemetry. Neither is told values,
// credentials, or what a server wrote, which may repeat them.
'use strict';

const { toText } = require('./bytes.js');
const { Op } = require('./protocol.js');
const { redact } = require('./redact.js');
const { now } = require('./runtime.js');

const NAME = 'invoke-kv';
const KEY_SHOWN = 100; // characters of a long key
const PORT = 7101;
const HTTP_PORTS = new Map([['http:', 80], ['https:', 443]]);

// Captured before tests can install fake timers.
const { Date: RealDate } = globalThis;

// Where copies of @opentelemetry/api of the same major version find each other, and what it registers.
// Nobody has to install or bundle it for this package, and without it a look costs next to nothing.
const REGISTRY = Symbol.for('opentelemetry.js.api.1');
const SPAN_KIND_CLIENT = 2;
const STATUS_ERROR = 2;

// Errors that the C client describes in words of its own.
const DESCRIBED = new Set(['BUSY', 'CLOSED', 'TIMEOUT', 'UNREACHABLE', 'UNKNOWN_OUTCOME']);

/**
 * How a request is called, and where its texts have the first key.
 * @type {Map<number, { name: string, key?: 'text' | 'piece' | 'transaction', word?: number }>}
 */
const OPERATIONS = new Map([
  [Op.GET, { name: 'get', key: 'text' }],
  [Op.GET_BYTES, { name: 'getBytes', key: 'text' }],
  [Op.SET, { name: 'set', key: 'text' }],
  [Op.HAS, { name: 'has', key: 'text' }],
  [Op.DELETE, { name: 'delete', key: 'text' }],
  [Op.CLEAR, { name: 'clear' }],
  [Op.GET_MANY, { name: 'getMany', key: 'piece' }],
  [Op.SET_MANY, { name: 'setMany', key: 'piece' }],
  [Op.DELETE_MANY, { name: 'deleteMany', key: 'piece' }],
  [Op.INCREMENT, { name: 'incr', key: 'text' }],
  [Op.CAS, { name: 'cas', key: 'text' }],
  [Op.CAS_DELETE, { name: 'casDelete', key: 'text' }],
  [Op.GET_VERSION, { name: 'getVersioned', key: 'text' }],
  [Op.TTL, { name: 'ttl', key: 'text' }],
  [Op.LIST, { name: 'list', key: 'text' }],
  [Op.USAGE, { name: 'usage' }],
  [Op.TRANSACTION, { name: 'setMany', key: 'transaction' }],
  // Of these only the command's name: what follows may be anything.
  [Op.COMMAND, { name: 'command', word: 0 }],
  [Op.COMMAND_BYTES, { name: 'command', word: 0 }],
  [Op.NODE_COMMAND, { name: 'command', word: 1 }],
]);

// The call that a transaction belongs to, by its first command.
const TRANSACTIONS = new Map([['SET', 'setMany'], ['WATCHVER', 'getStream'], ['GETVER', 'watch']]);

/**
 * Whether DEBUG names this package, in the way of other libraries: names with *, some behind a minus.
 * @param {string} [words]
 */
function isNamed(words = '') {
  const patterns = words.split(/[\s,]+/).filter(Boolean);
  const matches = (/** @type {string} */ pattern) =>
    new RegExp(`^${pattern.split('*').map((part) => part.replace(/\W/g, '\\$&')).join('.*')}$`).test(NAME);
  return (
    patterns.some((pattern) => !pattern.startsWith('-') && matches(pattern)) &&
    !patterns.some((pattern) => pattern.startsWith('-') && matches(pattern.slice(1)))
  );
}

function debugSetting() {
  try {
    return globalThis.process.env.DEBUG;
  } catch {
    return undefined; // the runtime has no environment, or denies access to it
  }
}

const isDebugged = isNamed(debugSetting());

/**
 * A text in quotes that can neither end a line nor steer a terminal.
 * @param {string} given
 */
function quote(given) {
  const text = redact(given);
  const shown = text.length > KEY_SHOWN ? `${text.slice(0, KEY_SHOWN)}...` : text;
  return JSON.stringify(shown).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (character) =>
    Array.from({ length: character.length }, (_, i) => `\\u${character.charCodeAt(i).toString(16).padStart(4, '0')}`).join(''),
  );
}

/** @param {string} text */
function debug(text) {
  const line = `${new RealDate().toISOString()} ${NAME} ${text}`;
  if (globalThis.process.stderr?.write) {
    globalThis.process.stderr.write(`${line}\n`);
  } else {
    console.error(line);
  }
}

/**
 * Host and port of a node as connect() takes it, without the credentials that may stand there.
 * @param {string} seed
 */
function addressOf(seed) {
  const url = seed.includes('://') ? seed : `redis://${seed}`;
  if (!URL.canParse(url)) {
    return {};
  }
  const { hostname, port, protocol } = new URL(url);
  return { 'server.address': hostname.replace(/^\[|\]$/g, ''), 'server.port': Number(port || HTTP_PORTS.get(protocol) || PORT) };
}

/** @returns {any} what makes spans, or undefined */
function tracerProvider() {
  return /** @type {any} */ (globalThis)[REGISTRY]?.trace;
}

/**
 * The code of an error, else its name.
 * @param {any} error
 */
function typeOf(error) {
  return String((typeof error?.code === 'string' && error.code) || error?.name || 'Error');
}

/**
 * Only in words that are the client's own.
 * @param {any} error
 * @returns {string | undefined}
 */
function messageOf(error) {
  return DESCRIBED.has(typeOf(error)) ? error.message : undefined;
}

/** @param {unknown} error */
function tellFailure(error) {
  if (error === undefined || error === null) {
    return '';
  }
  const message = messageOf(error);
  return `, ${quote(typeOf(error)).slice(1, -1)}${message === undefined ? '' : ` ${quote(message)}`}`;
}

/**
 * The strings of a request. `size` is the size of its key, or the number of its keys or commands.
 * @typedef {{ size: number, piece: (index: number) => Uint8Array }} Texts
 */

/** @type {(parts: Uint8Array[], size: number) => Texts} */
const textsOf = (parts, size) => ({ size, piece: (index) => (size > 0 && parts[index]) || new Uint8Array() });

/**
 * Reads the layout of batch.js: each piece follows its size, and a transaction starts with a number of words.
 * @param {number} op
 * @param {Buffer} arena
 * @param {number} start
 * @param {number} size
 * @returns {Texts}
 */
function textsInArena(op, arena, start, size) {
  const key = OPERATIONS.get(op)?.key;
  const piece = (/** @type {number} */ index) => {
    let at = key === 'transaction' ? start + 4 : start;
    for (let i = 0; i < index; i++) {
      at += 4 + arena.readUInt32LE(at);
    }
    return arena.subarray(at + 4, at + 4 + arena.readUInt32LE(at));
  };
  return key === 'text' ? textsOf([arena.subarray(start, start + size)], size) : { size, piece };
}

/** @type {(texts: Texts, index: number) => string} */
const pieceOf = (texts, index) => toText(texts.piece(index).subarray(0, 4 * KEY_SHOWN));

/** @type {(operation: { key?: string }, texts: Texts) => string | undefined} */
const keyOf = ({ key }, texts) => key && pieceOf(texts, key === 'transaction' ? 1 : 0);

/**
 * @param {{ name: string, key?: string, word?: number }} operation
 * @param {Texts} texts
 */
function nameOf({ name, key, word }, texts) {
  if (key === 'transaction') {
    return TRANSACTIONS.get(pieceOf(texts, 0)) ?? 'setStream';
  }
  return word === undefined ? name : pieceOf(texts, word);
}

// A request that somebody listens to.
class Call {
  #started = now();
  #resends = 0;
  #line = '';
  /** @type {any} */
  #span;

  /**
   * @param {number} op
   * @param {string | undefined} project
   * @param {Texts} texts
   * @param {string} seeds
   */
  constructor(op, project, texts, seeds) {
    const operation = OPERATIONS.get(op) ?? { name: 'command' };
    const name = nameOf(operation, texts);
    if (isDebugged) {
      const key = keyOf(operation, texts);
      const more = operation.key === 'piece' || operation.key === 'transaction' ? texts.size - 1 : 0;
      this.#line = [
        operation.word === undefined ? name : `command ${quote(name)}`,
        key === undefined ? '' : ` ${quote(key)}`,
        more > 0 ? ` and ${more} more` : '',
        project === undefined ? '' : ` in ${quote(project)}`,
      ].join('');
    }
    this.#span = tracerProvider() && startSpan(name, project && redact(project), seeds);
  }

  /** @param {number} times */
  resent(times) {
    this.#resends = times;
  }

  /** @param {unknown} [error] */
  end(error) {
    if (isDebugged) {
      const again = this.#resends > 0 ? `, retries: ${this.#resends}` : '';
      debug(`${this.#line}: ${(now() - this.#started).toFixed(2)} ms${again}${tellFailure(error)}`);
    }
    if (this.#span) {
      endSpan(this.#span, this.#resends, error);
    }
  }
}

/**
 * @param {string} what
 * @param {string} project
 * @param {string} prefix
 * @param {unknown} [error]
 */
function tellWatch(what, project, prefix, error) {
  if (isDebugged) {
    debug(`watch ${quote(prefix)} in ${quote(project)}: ${what}${tellFailure(error)}`);
  }
}

/**
 * By the semantic conventions for database clients.
 * @param {string} name
 * @param {string | undefined} project
 * @param {string} seeds
 */
function startSpan(name, project, seeds) {
  const address = addressOf(seeds.split(',')[0]);
  const target = project ?? `${address['server.address']}:${address['server.port']}`;
  const attributes = { 'db.system.name': NAME, 'db.operation.name': name, 'db.namespace': project, ...address };
  return tracerProvider().getTracer(NAME).startSpan(`${name} ${target}`, { kind: SPAN_KIND_CLIENT, attributes });
}

/**
 * @param {any} span
 * @param {number} resends
 * @param {unknown} error
 */
function endSpan(span, resends, error) {
  if (resends > 0) {
    span.setAttribute(`${NAME}.resend_count`, resends);
  }
  if (error !== undefined) {
    span.setAttribute('error.type', typeOf(error));
    span.setStatus({ code: STATUS_ERROR, message: messageOf(error) });
  }
  span.end();
}

/** Whether somebody listens. */
function isTraced() {
  return isDebugged || tracerProvider() !== undefined;
}

module.exports = { Call, isDebugged, isTraced, tellWatch, textsInArena, textsOf };
