// What `npm pack` adds to the package, and takes away again: the commit's version, the C sources, and for each platform the
// built addon and a server for tests with its libraries and their loader. Needs what
// `scripts/install-deps --npm` installs.
//
// IKV_PLATFORMS=linux-x64 packs for that one alone. linux-x64-musl adds only an addon: it shares the licences and the
// server of linux-x64, which brings its own C library.
'use strict';

const fs = require('node:fs');
const path = require('node:path');
const {
  PLATFORMS, archivesOf, build, missingLibraries, missingTools, fail, finishNotices, isNative, keepLicences, librariesOf, run, systemOf,
  toolsOf,
} = require('../../../packaging/bundle.js');
const { PACKAGE, TREE, copy, findHeaders, remove } = require('./sources.js');

/** @typedef {import('../../../packaging/bundle.js').Platform} Platform */

const PREBUILT = path.join(PACKAGE, 'prebuilt');
const NOTICES = path.join(PREBUILT, 'licences');
const MUSL = 'linux-x64-musl';
const KNOWN = [...PLATFORMS.map(({ name }) => name), MUSL];
const WANTED = process.env.IKV_PLATFORMS?.split(',') ?? KNOWN;

/** That of the commit; of what is not committed, one between this commit and the next. */
function versionToPack() {
  const changed = run('scripts/lib/version', ['--changed']).trim();
  const version = run('scripts/lib/version', []).trim();
  return changed ? version.replace(/\d+$/, changed) : version;
}

/** @param {string} version */
function writeVersion(version) {
  const file = path.join(PACKAGE, 'package.json');
  const text = fs.readFileSync(file, 'utf8');
  fs.writeFileSync(file, text.replace(/^( {2}"version": ")[^"]*/m, `$1${version}`));
}

/** @returns {Platform[]} */
function wantedPlatforms() {
  const unknown = WANTED.find((name) => !KNOWN.includes(name));
  if (unknown !== undefined) {
    fail(`IKV_PLATFORMS contains the unknown platform ${unknown}; valid platforms are ${KNOWN.join(', ')}`);
  }
  return PLATFORMS.filter(({ name }) => WANTED.some((wanted) => wanted.startsWith(name)));
}

/**
 * @param {Platform} platform
 * @param {string} system
 * @returns {string} the path of the server
 */
function buildServer(platform, system) {
  if (isNative(platform)) {
    run('scripts/build', ['release', 'invoke-kvd']);
    return path.join(TREE, 'build/node/invoke-kvd');
  }
  return path.join(build(platform, system, ['invoke-kvd'], false), 'node/invoke-kvd');
}

/**
 * @param {Platform} platform
 * @param {string} system
 * @returns {string[]} the source packages of what comes from Debian
 */
function addPlatform(platform, system) {
  const { name, triplet } = platform;
  const folder = path.join(PREBUILT, name);
  const server = path.join(folder, 'server');
  fs.mkdirSync(server, { recursive: true });
  run('node', [path.join(PACKAGE, 'scripts/build.js'), '--output', folder], toolsOf(platform, system));
  if (WANTED.includes(`${name}-musl`)) {
    run('node', [path.join(PACKAGE, 'scripts/build-musl.js'), `${folder}-musl`, system]);
  }
  const program = buildServer(platform, system);
  const libraries = librariesOf([program], system, triplet);
  for (const [asked, file] of libraries) {
    fs.copyFileSync(file, path.join(server, asked.startsWith('ld-linux') ? 'loader' : asked));
  }
  fs.copyFileSync(program, path.join(server, 'invoke-kvd'));
  fs.chmodSync(path.join(server, 'loader'), 0o755);
  run(`${triplet}-strip`, [path.join(server, 'invoke-kvd'), path.join(folder, 'invoke_kv.node')]);
  return keepLicences([...libraries.values(), ...archivesOf(platform, system)], system, NOTICES);
}

/** @param {string[]} missing */
function failIfMissing(missing) {
  if (missing.length > 0) {
    fail(`npm pack lacks ${missing.join(', ')}: run scripts/install-deps --npm and npm ci`);
  }
}

function add() {
  const platforms = wantedPlatforms();
  const headers = findHeaders() === undefined ? ['node_api.h'] : [];
  failIfMissing([...missingTools(platforms, WANTED.includes(MUSL) ? ['musl-gcc'] : []), ...headers]);
  const systems = platforms.map(systemOf);
  failIfMissing(platforms.flatMap((platform, i) => missingLibraries(platform, systems[i])));
  // The addon says it, too: build.js reads this.
  const version = (process.env.IKV_PACK_VERSION = versionToPack());
  copy();
  take();
  const sources = platforms.flatMap((platform, i) => addPlatform(platform, systems[i]));
  finishNotices(sources, NOTICES);
  // Last: whatever fails before leaves the file as it is.
  writeVersion(version);
}

function take() {
  fs.rmSync(PREBUILT, { recursive: true, force: true });
}

try {
  if (process.argv[2] === 'add') {
    add();
  } else {
    take();
    remove();
    writeVersion(require('../package-lock.json').version);
  }
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
