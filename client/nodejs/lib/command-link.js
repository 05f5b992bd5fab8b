// The base of the transports that work without the addon. It turns the requests of lib/kv.js into server commands, as
// the C client library does.
'use strict';

const { copy, fromText, toText } = require('./bytes.js');
const TABLE = require('./command-table.js');
const { errorOf, REQUEST_MAX, requestTooBig } = require('./errors.js');
const { KEY_MAX, Op } = require('./protocol.js');
const { Request } = require('./request.js');

const PREFIX_MAX = 500;
const ARGUMENTS_MAX = 65520;
const NAME_MAX = 64;
const EMPTY = fromText('');
const CONTAINERS = new Set(Object.keys(TABLE).filter((name) => name.includes('|')).map((name) => name.split('|')[0]));

/** @typedef {import('./request.js').Word} Word */

/** @param {Word} word */
const nameOf = (word = '') => (typeof word === 'string' ? word.slice(0, NAME_MAX) : toText(word.subarray(0, NAME_MAX))).toLowerCase();

/**
 * Returns the name that a command has in the tables, which includes its subcommand.
 * @param {Word[]} words
 */
function fullNameOf(words) {
  const first = nameOf(words[0]);
  return CONTAINERS.has(first) && words.length > 1 ? `${first}|${nameOf(words[1])}` : first;
}

/**
 * Classifies a command like call_kind_of() in the C client.
 * @param {Word[]} words
 */
function kindOf(words) {
  const name = fullNameOf(words);
  if ((name === 'getex' && words.length === 2) || (name === 'project|token' && nameOf(words[2]) === 'list')) {
    return 'read';
  }
  return Object.hasOwn(TABLE, name) ? TABLE[name][1] : 'action';
}

/**
 * Whether a command is about the connection; the client library refuses those.
 * @param {Uint8Array} word
 */
const isOfConnection = (word) => nameOf(word) !== 'client' && kindOf([word]) === 'connection';

/**
 * Such a command would delay the other calls that share its connection. See call_would_block() in the C client.
 * @param {Uint8Array[]} words
 */
function wouldBlock(words) {
  const name = nameOf(words[0]);
  if (name !== 'xread' && name !== 'xreadgroup') {
    return Object.hasOwn(TABLE, name) && TABLE[name].includes('blocks');
  }
  let at = 1;
  while (at < words.length && !['block', 'streams'].includes(nameOf(words[at]))) {
    at += nameOf(words[at]) === 'group' ? 3 : 1;
  }
  return nameOf(words[at]) === 'block';
}

/** @param {Word} word */
const bytesOf = (word) => (typeof word === 'string' ? fromText(word) : word);

/**
 * Throws the error with which the client library refuses the request.
 * @param {Request} request
 * @param {Uint8Array[]} words its first command
 */
function checkRequest({ op, parts, size, key }, words) {
  if (op === Op.COMMAND || op === Op.COMMAND_BYTES || op === Op.NODE_COMMAND) {
    if (words.length > ARGUMENTS_MAX) {
      throw errorOf(23);
    }
    if (words[0].length === 0 || isOfConnection(words[0]) || wouldBlock(words)) {
      throw errorOf(1);
    }
  } else if (op !== Op.TRANSACTION) {
    const keys = op === Op.GET_MANY || op === Op.SET_MANY || op === Op.DELETE_MANY ? parts.slice(0, size) : [key];
    if (keys.some(({ length }) => length > (op === Op.LIST ? PREFIX_MAX : KEY_MAX))) {
      throw errorOf(23);
    }
  }
}

class CommandLink {
  /** @type {Uint8Array[]} */
  #parts = [];
  #size = 0;
  /** @type {number[]} */
  #counts = []; // words of the commands in a transaction

  /** @param {Uint8Array} content */
  bytes(content) {
    this.#size += content.length;
    if (this.#size > REQUEST_MAX) {
      this.#clear();
      throw requestTooBig();
    }
    if (content.length > 0) {
      this.#parts.push(copy(content));
    }
    return content.length;
  }

  /** @param {string} string */
  text(string) {
    return this.bytes(fromText(string));
  }

  /** @param {string | Uint8Array} content */
  piece(content) {
    if ((typeof content === 'string' ? this.text(content) : this.bytes(content)) === 0) {
      this.#parts.push(EMPTY);
    }
  }

  /** @param {number} count */
  number(count) {
    this.#counts.push(count);
  }

  #clear() {
    this.#parts = [];
    this.#counts = [];
    this.#size = 0;
  }

  /**
   * Consumes the request that has been written. Only a transaction has more than one command.
   * @param {number} op
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   */
  takeRequest(op, size, valueSize, number, extra) {
    const parts = this.#parts;
    const request = new Request(op, parts, this.#counts, size, valueSize, number, extra);
    this.#clear();
    const commands = request.commands().map((words) => words.map(bytesOf));
    checkRequest(request, commands[0]);
    return { commands, asBytes: request.asBytes, parts };
  }

  // Only the addon has a handle whose hold on the event loop must be managed.
  keepAlive() {}

  rest() {}
}

module.exports = { CommandLink, fullNameOf, kindOf };
