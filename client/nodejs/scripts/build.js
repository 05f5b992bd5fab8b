// Builds the addon with the C compiler, and downloads nothing.
//
//   npm run build                      build/invoke_kv.node
//   npm run build -- --sanitize        build-asan/invoke_kv.node, with AddressSanitizer and UBSan
//   npm run build -- --system          against an installed libinvokekv (pkg-config)
//   npm run build -- --output FOLDER   elsewhere
//
// CC names the compiler, CFLAGS and LDFLAGS add to its options, NODE_INCLUDE_DIR is the folder of node_api.h.
'use strict';

const { execFileSync, spawn } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { toolsToInstall } = require('../lib/addon.js');
const sources = require('./sources.js');

const { PACKAGE } = sources;
const CC = process.env.CC || 'cc';
const SANITIZE = process.argv.includes('--sanitize');
const SYSTEM = process.argv.includes('--system') || sources.find() === null;
// While it is packed, the package has a version that is not in its file yet.
const VERSION = process.env.IKV_PACK_VERSION || require('../package.json').version;
const OUTPUT = process.argv.indexOf('--output');
const OUT = OUTPUT > 0 ? path.resolve(process.argv[OUTPUT + 1]) : path.join(PACKAGE, SANITIZE ? 'build-asan' : 'build');
const words = (text = '') => text.split(/\s+/).filter(Boolean);

const NO_HEADERS = 'node_api.h is missing: install libnode-dev or the npm package node-api-headers';

function fail(message) {
  console.error(`invoke-kv: ${message}`);
  process.exit(1);
}

function pkgConfig(...parameters) {
  try {
    return words(execFileSync('pkg-config', parameters, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }));
  } catch {
    return fail(`pkg-config ${parameters.join(' ')} failed; this installs what is needed:\n  ${toolsToInstall()}`);
  }
}

// OpenSSL and hiredis are linked in where that is possible, and hidden: Node.js carries an OpenSSL of
// its own, whose symbols would take the place of the system's.
function libraries() {
  if (SYSTEM) {
    return ['-Wl,--exclude-libs,ALL', ...pkgConfig('--libs', 'invokekv')];
  }
  const root = process.env.PKG_CONFIG_SYSROOT_DIR ?? '';
  const folders = ['hiredis', 'openssl']
    .flatMap((name) => pkgConfig('--variable=libdir', name))
    .map((folder) => (folder.startsWith(root) ? folder : path.join(root, folder)));
  const archive = (name) => folders.map((folder) => `${folder}/lib${name}.a`).find((file) => fs.existsSync(file));
  const link = (module, ...names) => {
    const files = names.map(archive);
    return files.every(Boolean) ? files : pkgConfig('--libs', module);
  };
  return [
    '-Wl,--exclude-libs,ALL', ...link('hiredis', 'hiredis'), ...link('openssl', 'ssl', 'crypto'),
    '-lpthread', '-ldl',
  ];
}

function listC(folder) {
  return fs
    .readdirSync(folder)
    .filter((name) => name.endsWith('.c'))
    .map((name) => path.join(folder, name));
}

function compilation() {
  const common = [
    '-std=c11', '-D_GNU_SOURCE', `-DIKV_VERSION="${VERSION}"`, '-fPIC',
    '-fvisibility=hidden', '-ffunction-sections', '-fdata-sections', '-fno-omit-frame-pointer',
    '-fstack-protector-strong', '-Wall', '-Wextra', '-g',
    ...(SANITIZE ? ['-O1', '-fsanitize=address,undefined', '-fno-sanitize-recover=all'] : ['-O2']),
    ...words(process.env.CFLAGS),
  ];
  const own = listC(path.join(PACKAGE, 'src'));
  const headers = `-I${sources.findHeaders() ?? fail(NO_HEADERS)}`;
  if (SYSTEM) {
    const flags = [...common, headers, ...pkgConfig('--cflags', 'invokekv')];
    return own.map((source) => ({ source, flags }));
  }
  const root = sources.find();
  const library = sources.PARTS.flatMap((part) => listC(path.join(root, part)));
  const foreign = pkgConfig('--cflags', 'hiredis', 'openssl');
  return [
    ...library.map((source) => ({ source, flags: [...common, `-I${root}`, ...foreign] })),
    ...own.map((source) => ({
      source,
      flags: [...common, headers, '-Wconversion', `-I${path.join(root, 'client/include')}`],
    })),
  ];
}

function run(command, parameters) {
  return new Promise((resolve) => {
    const child = spawn(command, parameters, { stdio: 'inherit' });
    child.on('error', () => fail(`${command} cannot be run; this installs what is needed:\n  ${toolsToInstall()}`));
    child.on('close', (status) => (status === 0 ? resolve() : fail(`${command} failed`)));
  });
}

async function main() {
  // Its own: another process may build at the same time.
  fs.mkdirSync(OUT, { recursive: true });
  const objects = fs.mkdtempSync(path.join(OUT, 'objects-'));
  process.on('exit', () => fs.rmSync(objects, { recursive: true, force: true }));
  const units = compilation().map(({ source, flags }, i) => ({
    flags: [...flags, '-c', source, '-o', path.join(objects, `${i}-${path.basename(source, '.c')}.o`)],
  }));
  const files = units.map(({ flags }) => flags.at(-1));
  const worker = async () => {
    while (units.length > 0) {
      await run(CC, units.pop().flags);
    }
  };
  await Promise.all(Array.from({ length: Math.min(2, os.availableParallelism()) }, worker));
  // Another process may have the old file loaded: the new one takes its place whole.
  const target = path.join(OUT, 'invoke_kv.node');
  const fresh = path.join(objects, 'invoke_kv.node');
  await run(CC, [
    '-shared', '-o', fresh, ...files, '-Wl,--gc-sections', '-Wl,-z,relro,-z,now',
    `-Wl,--version-script=${path.join(PACKAGE, 'src/addon.map')}`,
    ...(SANITIZE ? ['-fsanitize=address,undefined'] : []), ...words(process.env.LDFLAGS), ...libraries(),
  ]);
  fs.renameSync(fresh, target);
}

main();
