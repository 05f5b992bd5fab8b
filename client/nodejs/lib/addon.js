// Finds the built addon, and says what to do where none runs.
'use strict';

const { bundled } = require('./bundle.js');
const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');

const { KvError } = require('./errors.js');

const PACKAGE = path.dirname(__dirname);
const BUILD = path.join(PACKAGE, 'scripts/build.js');
const BUILT = path.join(PACKAGE, 'build/invoke_kv.node');
const PREBUILT = path.join(PACKAGE, 'prebuilt');

/** @type {[RegExp, string][]} */
const INSTALL = [
  [/alpine/, 'apk add gcc musl-dev pkgconf openssl-dev openssl-libs-static hiredis-dev'],
  [/rhel|fedora/, 'dnf install gcc pkgconf-pkg-config openssl-devel hiredis-devel'],
  [/(?:)/, 'apt-get install gcc libc6-dev pkg-config libssl-dev libhiredis-dev'],
];

/**
 * The command that installs what building needs.
 * @returns {string}
 */
function toolsToInstall() {
  let system = '';
  try {
    system = fs.readFileSync('/etc/os-release', 'utf8').match(/^ID(?:_LIKE)?=.*/gm)?.join() ?? '';
  } catch {
    // A system without that file gets Debian's names.
  }
  return INSTALL.find(([id]) => id.test(system))?.[1] ?? '';
}

/** Once, where the package came without built files: from a repository. */
function build() {
  console.error('invoke-kv: building the native addon (first use only)');
  const node = process.versions.bun || process.versions.deno ? 'node' : process.execPath;
  try {
    execFileSync(node, [BUILD], { stdio: ['ignore', 2, 'inherit'] });
  } catch {
    throw new Error(`invoke-kv: the addon could not be built; the reason is above. Try again: node ${BUILD}`);
  }
}

/** Checks the loader that the runtime's ELF header names, because a system can have both C libraries. */
function usesMusl() {
  const header = Buffer.alloc(4096);
  try {
    const file = fs.openSync(process.execPath, 'r');
    fs.readSync(file, header);
    fs.closeSync(file);
  } catch {
    // An unreadable runtime is assumed to use glibc.
  }
  return header.includes('/ld-musl-');
}

/** @returns {string} */
function find() {
  // IKV_ADDON names another build of it, such as the one with sanitizers.
  if (process.env.IKV_ADDON) {
    return path.resolve(process.env.IKV_ADDON);
  }
  if (process.platform !== 'linux') {
    throw new Error(`invoke-kv: connect() needs the native addon, which runs only on Linux, not on ${process.platform}. Pass the nodes' HTTP URLs instead, or use createMemoryKv().`);
  }
  if (!fs.existsSync(BUILT) && fs.existsSync(PREBUILT)) {
    return path.join(PREBUILT, `${process.platform}-${process.arch}${usesMusl() ? '-musl' : ''}`, 'invoke_kv.node');
  }
  if (!fs.existsSync(BUILT)) {
    build();
  }
  return BUILT;
}

function requireAddon() {
  const file = find();
  try {
    return require(file);
  } catch (error) {
    const reason = error instanceof Error ? error.message.split('\n')[0] : error;
    throw new Error(
      `invoke-kv: ${file} cannot be loaded: ${reason}\n` +
        'Prebuilt addons exist for Linux on x86-64 and ARM64 with glibc 2.34 or later, and x86-64 with musl. Elsewhere, build one:\n' +
        `  ${toolsToInstall()}\n  node ${BUILD}`,
      { cause: error },
    );
  }
}

// Where the addon is unavailable, only opening a store fails, so the rest of the package stays usable.
function load() {
  if (process.platform === 'linux' && !process.env.IKV_ADDON && ![BUILT, PREBUILT, BUILD].some((file) => fs.existsSync(file))) {
    throw bundled();
  }
  try {
    return requireAddon();
  } catch (error) {
    const { message, cause } = /** @type {Error} */ (error);
    return {
      version: require('../package.json').version,
      open() {
        throw Object.assign(new KvError('UNSUPPORTED', message), { cause });
      },
    };
  }
}

module.exports = { load, toolsToInstall };
