// Validates what an untrusted guest sends to its host.
'use strict';

const check = require('./check.js');
const TABLE = require('./command-table.js');
const { KvError } = require('./errors.js');
const { KEY_MAX } = require('./protocol.js');
const { fromWire } = require('./wire.js');

const ELEMENTS_MAX = 200000; // enough for the longest command
const WORDS_MAX = 65536;
const NAME_MAX = 20;

// The host's connection may have administrative rights, so a guest may run only the commands that the table marks for it.
const ALLOWED = new Set(Object.keys(TABLE).filter((name) => TABLE[name][2] === 'guest').map((name) => name.toUpperCase()));
const CONTAINERS = new Set([...ALLOWED].filter((name) => name.includes('|')).map((name) => name.split('|')[0]));
const READS = new Set([...ALLOWED].filter((name) => TABLE[name.toLowerCase()][1] === 'read'));

/**
 * JSON.parse needs many times the size of a text that consists of tiny elements, so they are counted first.
 * @param {string} text
 */
function hasTooManyElements(text) {
  let elements = 0;
  let isInString = false;
  for (let i = 0; i < text.length && elements <= ELEMENTS_MAX; i++) {
    const character = text[i];
    if (character === '\\') {
      i++;
    } else if (character === '"') {
      isInString = !isInString;
    } else if (!isInString && (character === ',' || character === '[' || character === '{')) {
      elements++;
    }
  }
  return elements > ELEMENTS_MAX;
}

/**
 * @param {string} text
 * @returns {Record<string, any>}
 */
function parseMessage(text) {
  if (text.length > ELEMENTS_MAX && hasTooManyElements(text)) {
    throw new RangeError(`a message from the sandbox has more than ${ELEMENTS_MAX} JSON elements`);
  }
  const message = JSON.parse(text);
  if (typeof message?.type !== 'string') {
    throw new TypeError('a message must be an object with a type');
  }
  return message;
}

/**
 * Returns the words of a command that the guest may run.
 * @param {unknown} words
 * @param {boolean} isInTransaction
 * @returns {(string | Buffer)[]}
 */
function parseCommand(words, isInTransaction) {
  if (!Array.isArray(words) || typeof words[0] !== 'string' || !words.every((word) => typeof (word?.base64 ?? word) === 'string')) {
    throw new TypeError('a command must be an array of strings that starts with its name');
  }
  // The name that was checked is the one that is sent, so the server cannot interpret it differently.
  const name = words[0].slice(0, NAME_MAX).toUpperCase();
  // Neither form can name another project.
  const isUsage = name === 'PROJECT' && typeof words[1] === 'string' &&
    (words.length === 2 ? /^info$/i.test(words[1]) : words[1] === 'USAGE' && words[2] === '');
  const isOrderProbe = name === 'ONCE' && words.length === 2 && words[1] === 'ORDERED';
  // XGROUP and XINFO are marked by subcommand.
  const subcommand = CONTAINERS.has(name) && typeof words[1] === 'string' ? words[1].slice(0, NAME_MAX).toUpperCase() : undefined;
  const isAllowed = ALLOWED.has(subcommand === undefined ? name : `${name}|${subcommand}`) && !name.includes('|');
  if (!isAllowed && !(isInTransaction ? name === 'WATCHVER' && words.length === 3 : isUsage || isOrderProbe)) {
    throw new KvError('PERMISSION', `this ${JSON.stringify(name)} command is not allowed in a sandbox`);
  }
  const parsed = words.map((word) => (typeof word === 'string' ? word : fromWire(word, true)));
  parsed[0] = name;
  if (subcommand !== undefined) {
    parsed[1] = subcommand;
  }
  return parsed;
}

/**
 * Whether a valid request is certain not to write.
 * @param {Record<string, any>} request
 */
const isRead = ({ type, words }) => type === 'command' && READS.has(words[0]);

/** @param {unknown} commands */
function parseTransaction(commands) {
  if (!Array.isArray(commands) || commands.length === 0) {
    throw new TypeError('a transaction must be an array of at least one command');
  }
  const parsed = commands.map((words) => parseCommand(words, true));
  if (parsed.reduce((sum, words) => sum + words.length, 0) > WORDS_MAX) {
    throw new KvError('TOO_BIG', `a transaction has more than ${WORDS_MAX} arguments`);
  }
  return parsed;
}

/**
 * Checks a key that the host keeps without sending it to a server, which would apply this limit.
 * @param {unknown} key
 */
function checkKey(key) {
  if (Buffer.byteLength(check.key(key)) > KEY_MAX) {
    throw new KvError('TOO_BIG', `a key exceeds the limit of ${KEY_MAX} bytes`);
  }
}

module.exports = { checkKey, isRead, parseCommand, parseMessage, parseTransaction };
