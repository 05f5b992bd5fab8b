// SHA-256 through Web Crypto, which is also available in bundles that cannot load Node.js modules.
'use strict';

const { sha256 } = require('./bare-codecs.js');
const { toBase64Url } = require('./bytes.js');

/** @param {Uint8Array} bytes */
async function digest(bytes) {
  const hash = await globalThis.crypto?.subtle?.digest('SHA-256', /** @type {Uint8Array<ArrayBuffer>} */ (bytes));
  return toBase64Url(hash === undefined ? sha256(bytes) : new Uint8Array(hash));
}

module.exports = { digest };
