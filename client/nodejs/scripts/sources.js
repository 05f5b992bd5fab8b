// Where the C library's sources are: in the source tree that this package is part of, or in the copy
// that `npm pack` takes along.
'use strict';

const fs = require('node:fs');
const path = require('node:path');

const PACKAGE = path.dirname(__dirname);
const TREE = path.resolve(PACKAGE, '../..');
const COPY = path.join(PACKAGE, 'native');
const PARTS = ['client/include', 'client/src', 'base', 'protocol', 'protocol/commands', 'protocol/health'];

// The folder that has client/ and base/; null when there are no sources.
function find() {
  return [TREE, COPY].find((root) => fs.existsSync(path.join(root, 'client/src/open.c'))) ?? null;
}

// Headers of N-API: in the package, beside this Node.js, where Debian's libnode-dev has them, or in the
// package node-api-headers. They are the same in all versions.
function findHeaders() {
  const places = [
    process.env.NODE_INCLUDE_DIR,
    path.join(COPY, 'node'),
    path.resolve(path.dirname(fs.realpathSync(process.execPath)), '../include/node'),
    '/usr/include/node',
    '/usr/include/nodejs/src',
  ];
  try {
    places.push(require('node-api-headers').include_dir);
  } catch {
    // It is needed only where the others are missing.
  }
  return places.find((place) => place && fs.existsSync(path.join(place, 'node_api.h')));
}

function remove() {
  fs.rmSync(COPY, { recursive: true, force: true });
}

function copyFiles(from, to, pattern) {
  fs.mkdirSync(path.join(COPY, to), { recursive: true });
  for (const name of fs.readdirSync(from).filter((file) => pattern.test(file))) {
    fs.copyFileSync(path.join(from, name), path.join(COPY, to, name));
  }
}

function copy() {
  const headers = findHeaders();
  if (headers === undefined) {
    throw new Error('node_api.h is missing: npm ci installs it');
  }
  remove();
  copyFiles(headers, 'node', /^(js_native|node)_api(_types)?\.h$/);
  PARTS.forEach((part) => copyFiles(path.join(TREE, part), part, /\.([ch]|def)$/));
}

module.exports = { PACKAGE, PARTS, TREE, copy, find, findHeaders, remove };
