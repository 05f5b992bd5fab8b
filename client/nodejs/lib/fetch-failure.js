// Classifies the ways in which one attempt of a request can fail. The C client does this in client/src/errors.c.
'use strict';

const { errorFor } = require('./errors.js');

/** @type {Map<string, string>} */
const CODES = new Map(Object.entries({
  NO_LEADER: ['NOLEADER', 'TRYAGAIN', 'CLUSTERDOWN', 'LOADING', 'UNCERTAIN', 'NOSESSION'],
  BUSY: ['BUSY'],
  STALE: ['STALE'],
  AUTH: ['NOAUTH', 'WRONGPASS', 'NOPROJECT'],
  PERMISSION: ['NOPERM', 'INSECURE', 'ORIGIN', 'HOST'],
  PROTOCOL: ['NOTFOUND', 'METHOD'],
  QUOTA: ['QUOTA'],
  TOO_BIG: ['TOOBIG'],
  NO_SPACE: ['NOSPACE'],
  UNKNOWN_OUTCOME: ['FORGOTTEN'],
}).flatMap(([code, prefixes]) => prefixes.map((prefix) => /** @type {const} */ ([prefix, code]))));

const STATUS_CODES = new Map([[401, 'AUTH'], [403, 'PERMISSION'], [408, 'TIMEOUT'], [413, 'TOO_BIG'], [429, 'BUSY']]);
const TRANSIENT = new Set(['NO_LEADER', 'BUSY', 'STALE', 'TIMEOUT', 'UNREACHABLE']);
// Errors of Node.js that occur before a request is sent. With other runtimes, every network error is ambiguous.
const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
const HANDSHAKE = /CERT|^UNABLE_TO_VERIFY|^ERR_SSL_WRONG_VERSION_NUMBER$/;

class Failure extends Error {
  prefix = ''; // of a node's error message
  isResult = false; // the command itself failed, so an earlier attempt with the same number had no effect either

  /**
   * @param {string} code of the KvError
   * @param {string} message
   * @param {boolean} [mayHaveRun]
   */
  constructor(code, message, mayHaveRun = false) {
    super(message);
    this.code = code;
    this.mayHaveRun = mayHaveRun;
    this.isTransient = TRANSIENT.has(code);
    this.isMisconfigured = code === 'TLS' || code === 'PROTOCOL'; // only another node can help
  }

  get isOutOfOrder() {
    return this.message.startsWith('BUSY a predecessor has not taken effect');
  }

  toError() {
    return errorFor(this.code, this.message);
  }

  /** @param {string} text a command's error reply */
  static ofReply(text) {
    const [prefix] = text.split(' ', 1);
    const failure = new Failure(CODES.get(prefix) ?? 'REFUSED', text, prefix === 'UNCERTAIN');
    return Object.assign(failure, { prefix, isResult: ['ERR', 'QUOTA', 'WRONGTYPE', 'NOGROUP', 'BUSYGROUP', 'INVALIDOBJ'].includes(prefix) });
  }

  /**
   * @param {string} node
   * @param {number} status
   * @param {string} body
   */
  static ofStatus(node, status, body) {
    let text = '';
    try {
      const { error } = JSON.parse(body);
      text = typeof error === 'string' ? error : `${error.code} ${error.message}`;
    } catch {
      // A proxy sent the response, so only its status is meaningful.
    }
    const reply = Failure.ofReply(text);
    if (CODES.has(reply.prefix) || (status < 500 && ['ERR', 'GONE'].includes(reply.prefix))) {
      return Object.assign(reply, { isResult: false });
    }
    const code = status >= 500 ? 'UNREACHABLE' : STATUS_CODES.get(status) ?? 'PROTOCOL';
    const hint = code === 'PROTOCOL' ? '; check that the URL leads to the HTTP port of a node that runs this release' : '';
    return new Failure(code, `${node} responded with HTTP status ${status}${hint}`, status >= 500 || status < 400 || status === 408);
  }

  /**
   * @param {string} node
   * @param {any} error what fetch() or the response's body threw
   */
  static ofNetwork(node, error) {
    // Next.js stops prerendering a route by throwing from fetch(), and must get that same error back.
    if (typeof error?.digest === 'string' || error?.$$typeof === Symbol.for('react.postpone')) {
      return Object.assign(new Failure('INVALID', error.message), { toError: () => error });
    }
    const code = String(error?.cause?.code);
    const message = `cannot reach ${node}: ${error?.cause?.message || error?.message}`;
    if (code.startsWith('HPE_')) {
      return new Failure('PROTOCOL', `${message}; check that the URL names the node's HTTP port`, true);
    }
    return HANDSHAKE.test(code) ? new Failure('TLS', message) : new Failure('UNREACHABLE', message, !NOT_CONNECTED.test(code));
  }
}

module.exports = { Failure };
