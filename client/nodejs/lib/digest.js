// SHA-256 through Web Crypto, which is also available in bundles that cannot load Node.js modules.
'use strict';

const { toBase64Url } = require('./bytes.js');

/** @param {Uint8Array} bytes */
async function digest(bytes) {
  const hash = await crypto.subtle.digest('SHA-256', /** @type {Uint8Array<ArrayBuffer>} */ (bytes));
  return toBase64Url(new Uint8Array(hash));
}

module.exports = { digest };
