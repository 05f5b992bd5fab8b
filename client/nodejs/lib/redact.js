// Removes PEM text, tokens and the logins of URLs from messages, as base/redact.c does for the C library.
'use strict';

const PEM = /-----BEGIN[^]*?(?:-----END[^]*?(?:-----|$)|$)/g;
const TOKEN = /(ik[cv]_[0-9a-f]{16}_)[\w-]+/g;
// The login extends to the last @, because a password may contain an unescaped @, / or ?.
const LOGIN = /:\/\/(?!PROJECT:TOKEN@)(?=[^\s/?:@]{0,2048}[:@])\S{1,2048}@/g;

/** @param {string} text */
const redact = (text) =>
  text.replace(PEM, '(redacted)').replace(TOKEN, '$1(redacted)').replace(LOGIN, '://(redacted)@');

module.exports = { redact };
