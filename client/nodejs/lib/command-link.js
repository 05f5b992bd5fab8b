// The base of the transports that work without the addon. It turns the requests of lib/kv.js into server commands, as
// the C client library does.
'use strict';

const { copy, fromText, toText } = require('./bytes.js');
const TABLE = require('./command-table.js');
const { errorOf, REQUEST_MAX, requestTooBig } = require('./errors.js');
const { KEY_MAX, Op, SetFlag } = require('./protocol.js');

const PREFIX_MAX = 500;
const ARGUMENTS_MAX = 65520;
const NAME_MAX = 64;
const EMPTY = fromText('');
const CONTAINERS = new Set(Object.keys(TABLE).filter((name) => name.includes('|')).map((name) => name.split('|')[0]));

/** @param {Uint8Array | undefined} word */
const nameOf = (word) => (word === undefined ? '' : toText(word.subarray(0, NAME_MAX)).toLowerCase());

/**
 * Classifies a command like call_kind_of() in the C client.
 * @param {Uint8Array[]} words
 */
function kindOf(words) {
  const first = nameOf(words[0]);
  const name = CONTAINERS.has(first) && words.length > 1 ? `${first}|${nameOf(words[1])}` : first;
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

/** @param {(string | number | Uint8Array)[]} words */
const wordsOf = (...words) => words.map((word) => (typeof word === 'object' ? word : fromText(String(word))));

/** @param {Uint8Array} prefix */
const patternOf = (prefix) => `${toText(prefix).replace(/[*?[\]\\]/g, '\\$&')}*`;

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
    const [parts, counts] = [this.#parts, this.#counts];
    this.#clear();
    if (op === Op.TRANSACTION) {
      let at = 0;
      return { commands: counts.map((count) => parts.slice(at, (at += count))), asBytes: extra === 1, parts };
    }
    const commands = [this.#command(op, parts, size, valueSize, number, extra)];
    return { commands, asBytes: op === Op.GET_BYTES || op === Op.COMMAND_BYTES, parts };
  }

  /**
   * What the client library makes of a request.
   * @param {number} op
   * @param {Uint8Array[]} parts
   * @param {number} size
   * @param {number} valueSize
   * @param {number} number
   * @param {number} extra
   */
  #command(op, parts, size, valueSize, number, extra) {
    if (op === Op.COMMAND || op === Op.COMMAND_BYTES) {
      return this.#anyCommand(parts);
    }
    if (op === Op.NODE_COMMAND) {
      return this.#anyCommand(parts.slice(1)); // the first part names the node
    }
    if (op === Op.GET_MANY || op === Op.DELETE_MANY) {
      this.#checkKeys(parts);
      return wordsOf(op === Op.GET_MANY ? 'MGET' : 'DEL', ...parts);
    }
    if (op === Op.SET_MANY) {
      const keys = parts.slice(0, size);
      this.#checkKeys(keys);
      return wordsOf('MSET', ...keys.flatMap((key, i) => [key, parts[size + i]]));
    }
    const key = size > 0 ? parts[0] : EMPTY;
    const value = valueSize > 0 ? parts[parts.length - 1] : EMPTY;
    if (op === Op.LIST) {
      if (key.length > PREFIX_MAX) {
        throw errorOf(23);
      }
      return wordsOf('SCAN', value, 'MATCH', patternOf(key), 'COUNT', number);
    }
    this.#checkKeys([key]);
    return this.#simpleCommand(op, key, value, number, extra);
  }

  /**
   * @param {number} op
   * @param {Uint8Array} key
   * @param {Uint8Array} value
   * @param {number} number
   * @param {number} extra
   */
  #simpleCommand(op, key, value, number, extra) {
    const expiry = number > 0 ? ['PX', number] : [];
    switch (op) {
      case Op.GET:
      case Op.GET_BYTES:
        return wordsOf('GET', key);
      case Op.SET:
        return wordsOf(
          'SET', key, value, ...expiry, ...(extra & SetFlag.IF_MISSING ? ['NX'] : []),
          ...(extra & SetFlag.IF_EXISTS ? ['XX'] : []), ...(extra & SetFlag.KEEP_TTL ? ['KEEPTTL'] : []),
        );
      case Op.HAS:
        return wordsOf('EXISTS', key);
      case Op.DELETE:
        return wordsOf('DEL', key);
      case Op.CLEAR:
        return wordsOf('FLUSHDB');
      case Op.INCREMENT:
        return wordsOf('INCRBY', key, number);
      case Op.CAS:
        return wordsOf('SET', key, value, 'IFVER', extra, ...expiry);
      case Op.CAS_DELETE:
        return wordsOf('DELEX', key, 'IFVER', extra);
      case Op.GET_VERSION:
        return wordsOf('GETVER', key);
      case Op.TTL:
        return wordsOf('PTTL', key);
      case Op.USAGE:
        return wordsOf('PROJECT', 'INFO');
      default:
        throw errorOf(1);
    }
  }

  /** @param {Uint8Array[]} keys */
  #checkKeys(keys) {
    if (keys.some((key) => key.length > KEY_MAX)) {
      throw errorOf(23);
    }
  }

  /** @param {Uint8Array[]} words */
  #anyCommand(words) {
    if (words.length > ARGUMENTS_MAX) {
      throw errorOf(23);
    }
    if (words[0].length === 0 || isOfConnection(words[0]) || wouldBlock(words)) {
      throw errorOf(1);
    }
    return words;
  }

  // Only the addon has a handle whose hold on the event loop must be managed.
  keepAlive() {}

  rest() {}
}

module.exports = { CommandLink, kindOf };
