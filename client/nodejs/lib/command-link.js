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
const CONTAINERS = new Set(Object.keys(TABLE).filter((name) => name.includes('|')).map((name) => name.split('|')[0]));

/** @typedef {string | Uint8Array} AnyWord a string is ASCII, so the length is always the number of bytes */

/** @param {AnyWord} [word] */
const nameOf = (word = '') => (typeof word === 'string' ? word.slice(0, NAME_MAX) : toText(word.subarray(0, NAME_MAX))).toLowerCase();

/** @type {(words: AnyWord[]) => boolean} */
const isOrderProbe = (words) => words.length === 2 && nameOf(words[0]) === 'once' && nameOf(words[1]) === 'ordered';

/**
 * Classifies a command like call_kind_of() in the C client.
 * @param {AnyWord[]} words
 */
function kindOf(words) {
  const first = nameOf(words[0]);
  const name = CONTAINERS.has(first) && words.length > 1 ? `${first}|${nameOf(words[1])}` : first;
  if ((words.length === 2 && name === 'getex') || (name === 'once' && isOrderProbe(words)) ||
      (name === 'project|token' && nameOf(words[2]) === 'list')) {
    return 'read';
  }
  return Object.hasOwn(TABLE, name) ? TABLE[name][1] : 'action';
}

/**
 * Whether a command is about the connection; the client library refuses those.
 * @param {AnyWord} word
 */
const isOfConnection = (word) => nameOf(word) !== 'client' && kindOf([word]) === 'connection';

/**
 * Such a command would delay the other calls that share its connection. See call_would_block() in the C client.
 * @param {AnyWord[]} words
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

/** @param {AnyWord} prefix */
const patternOf = (prefix) => `${(typeof prefix === 'string' ? prefix : toText(prefix)).replace(/[*?[\]\\]/g, '\\$&')}*`;

/** @template {AnyWord} [Word=Uint8Array] */
class CommandLink {
  /** @type {boolean | undefined} */
  keepsOrder; // whether requests on one key keep their order, if that is known
  #toWord;
  // These two exist only while a request is written. An array that waited for the next one would survive collections.
  /** @type {Word[] | undefined} */
  #parts;
  /** @type {number[] | undefined} */
  #counts; // words of the commands in a transaction
  #size = 0;

  /** @param {(text: string) => Word} [toWord] encodes text, but may return ASCII text as it is */
  constructor(toWord = /** @type {any} */ (fromText)) {
    this.#toWord = toWord;
  }

  /** @param {number} size */
  #count(size) {
    this.#size += size;
    if (this.#size > REQUEST_MAX) {
      this.#clear();
      throw requestTooBig();
    }
    return size;
  }

  /** @param {Uint8Array} content */
  bytes(content) {
    if (this.#count(content.length) > 0) {
      (this.#parts ??= []).push(/** @type {Word} */ (copy(content)));
    }
    return content.length;
  }

  /** @param {string} string */
  text(string) {
    const word = this.#toWord(string);
    if (this.#count(word.length) > 0) {
      (this.#parts ??= []).push(word);
    }
    return word.length;
  }

  /** @param {string | Uint8Array} content */
  piece(content) {
    if ((typeof content === 'string' ? this.text(content) : this.bytes(content)) === 0) {
      (this.#parts ??= []).push(this.#toWord(''));
    }
  }

  /** @param {(number | string | Word)[]} words */
  #wordsOf(...words) {
    return words.map((word) => (typeof word === 'object' ? word : this.#toWord(String(word))));
  }

  /** @param {number} count */
  number(count) {
    (this.#counts ??= []).push(count);
  }

  #clear() {
    this.#parts = undefined;
    this.#counts = undefined;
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
    const parts = this.#parts ?? [];
    const counts = this.#counts;
    this.#clear();
    if (op === Op.TRANSACTION) {
      let at = 0;
      return { commands: (counts ?? []).map((count) => parts.slice(at, (at += count))), asBytes: extra === 1, parts };
    }
    const commands = [this.#command(op, parts, size, valueSize, number, extra)];
    return { commands, asBytes: op === Op.GET_BYTES || op === Op.COMMAND_BYTES, parts };
  }

  /**
   * What the client library makes of a request.
   * @param {number} op
   * @param {Word[]} parts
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
      return this.#wordsOf(op === Op.GET_MANY ? 'MGET' : 'DEL', ...parts);
    }
    if (op === Op.SET_MANY) {
      const keys = parts.slice(0, size);
      this.#checkKeys(keys);
      return this.#wordsOf('MSET', ...keys.flatMap((key, i) => [key, parts[size + i]]));
    }
    const key = size > 0 ? parts[0] : '';
    const value = valueSize > 0 ? parts[parts.length - 1] : '';
    if (op === Op.LIST) {
      if (key.length > PREFIX_MAX) {
        throw errorOf(23);
      }
      return this.#wordsOf('SCAN', value, 'MATCH', patternOf(key), 'COUNT', number);
    }
    this.#checkKeys([key]);
    return this.#simpleCommand(op, key, value, number, extra);
  }

  /**
   * @param {number} op
   * @param {string | Word} key
   * @param {string | Word} value
   * @param {number} number
   * @param {number} extra
   */
  #simpleCommand(op, key, value, number, extra) {
    const expiry = number > 0 ? ['PX', number] : [];
    switch (op) {
      case Op.GET:
      case Op.GET_BYTES:
        return this.#wordsOf('GET', key);
      case Op.SET:
        return this.#wordsOf(
          'SET', key, value, ...expiry, ...(extra & SetFlag.IF_MISSING ? ['NX'] : []),
          ...(extra & SetFlag.IF_EXISTS ? ['XX'] : []), ...(extra & SetFlag.KEEP_TTL ? ['KEEPTTL'] : []),
        );
      case Op.HAS:
        return this.#wordsOf('EXISTS', key);
      case Op.DELETE:
        return this.#wordsOf('DEL', key);
      case Op.CLEAR:
        return this.#wordsOf('FLUSHDB');
      case Op.INCREMENT:
        return this.#wordsOf('INCRBY', key, number);
      case Op.CAS:
        return this.#wordsOf('SET', key, value, 'IFVER', extra, ...expiry);
      case Op.CAS_DELETE:
        return this.#wordsOf('DELEX', key, 'IFVER', extra);
      case Op.GET_VERSION:
        return this.#wordsOf('GETVER', key);
      case Op.TTL:
        return this.#wordsOf('PTTL', key);
      case Op.USAGE:
        return this.#wordsOf('PROJECT', 'INFO');
      default:
        throw errorOf(1);
    }
  }

  /** @param {AnyWord[]} keys */
  #checkKeys(keys) {
    if (keys.some((key) => key.length > KEY_MAX)) {
      throw errorOf(23);
    }
  }

  /** @param {Word[]} words */
  #anyCommand(words) {
    if (words.length > ARGUMENTS_MAX) {
      throw errorOf(23);
    }
    if (words[0].length === 0 || (isOfConnection(words[0]) && kindOf(words) !== 'read') || wouldBlock(words)) {
      throw errorOf(1);
    }
    return words;
  }

  // Only the addon has a handle whose hold on the event loop must be managed.
  keepAlive() {}

  rest() {}
}

module.exports = { CommandLink, isOrderProbe, kindOf };
