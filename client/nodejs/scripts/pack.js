// What `npm pack` adds to the package, and takes away again: the commit's version, the C sources, and for each platform the
// built addon and a server for tests with its libraries and their loader. Needs what
// `scripts/install-deps --npm` installs.
//
// IKV_PLATFORMS=linux-x64 packs for that one alone. linux-x64-musl adds only an addon: it shares the licences and the
// server of linux-x64, which brings its own C library.
'use strict';

const { execFileSync, spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');
const { PACKAGE, TREE, copy, findHeaders, remove } = require('./sources.js');

const PREBUILT = path.join(PACKAGE, 'prebuilt');
const NOTICES = path.join(PREBUILT, 'licences');
// Where ccache is installed, objects that were compiled before are taken from it, in any clone.
const CCACHE = { PATH: `/usr/lib/ccache:${process.env.PATH}`, CCACHE_BASEDIR: TREE, CCACHE_NOHASHDIR: '1' };

const TOOLS = ['dpkg', 'dpkg-query', 'pkg-config', 'readelf', 'cmake', 'ninja'];

/** @typedef {{ name: string, debian: string, triplet: string }} Platform */
/** @type {Platform[]} */
const PLATFORMS = [
  { name: 'linux-x64', debian: 'amd64', triplet: 'x86_64-linux-gnu' },
  { name: 'linux-arm64', debian: 'arm64', triplet: 'aarch64-linux-gnu' },
];
const MUSL = 'linux-x64-musl';
const KNOWN = [...PLATFORMS.map(({ name }) => name), MUSL];
const WANTED = process.env.IKV_PLATFORMS?.split(',') ?? KNOWN;

/**
 * @param {string} reason
 * @returns {never}
 */
function fail(reason) {
  throw new Error(reason);
}

/**
 * @param {string} command
 * @param {string[]} parameters
 * @param {Record<string, string>} [environment]
 * @returns {string} what it printed
 */
function run(command, parameters, environment = {}) {
  return execFileSync(command, parameters, {
    cwd: TREE,
    encoding: 'utf8',
    env: { ...process.env, ...CCACHE, ...environment },
    maxBuffer: 1 << 28,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
}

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

/** What the server's build asks pkg-config for. */
function modules() {
  const rules = fs.readFileSync(path.join(TREE, 'CMakeLists.txt'), 'utf8');
  return [...rules.matchAll(/^pkg_check_modules\(\w+ REQUIRED IMPORTED_TARGET (\S+?)>=(.+)\)$/gm)].map(
    ([, name, version]) => `${name} >= ${version}`,
  );
}

/**
 * Whether the command runs, here with that for its standard input.
 * @param {string} command
 * @param {string[]} parameters
 * @param {{ input?: string, env?: Record<string, string | undefined> }} [options]
 */
function works(command, parameters, options) {
  return spawnSync(command, parameters, { stdio: ['pipe', 'ignore', 'ignore'], ...options }).status === 0;
}

/**
 * Says all that is missing before the first of the minutes that compiling takes.
 * @param {Platform[]} platforms
 */
function checkTools(platforms) {
  const program = { input: '#include <stdlib.h>\nint main(void) { return 0; }\n' };
  const missing = [
    ...TOOLS.filter((tool) => !works(tool, ['--version'])),
    ...platforms
      .map(({ triplet }) => `${triplet}-gcc`)
      .concat(WANTED.includes(MUSL) ? ['musl-gcc'] : [])
      .filter((compiler) => !works(compiler, ['-x', 'c', '-', '-o', '/dev/null'], program)),
    ...(findHeaders() === undefined ? ['node_api.h'] : []),
  ];
  if (missing.length > 0) {
    fail(`npm pack lacks ${missing.join(', ')}: run scripts/install-deps --npm and npm ci`);
  }
}

/**
 * The same for libraries.
 * @param {Platform} platform
 * @param {string} system
 */
function checkLibraries(platform, system) {
  const env = { ...process.env, ...toolsOf(platform, system) };
  const missing = [
    ...modules().filter((name) => !works('pkg-config', ['--exists', name], { env })),
    ...archivesOf(platform, system).filter((file) => !fs.existsSync(file)),
  ];
  if (missing.length > 0) {
    fail(`npm pack lacks ${missing.join(', ')} for ${platform.name}: run scripts/install-deps --npm and npm ci`);
  }
}

/**
 * Linked into the addon, and into the server.
 * @param {Platform} platform
 * @param {string} system
 */
function archivesOf({ triplet }, system) {
  const names = ['libssl.a', 'libhiredis.a', 'liblua5.1.a', 'liblua5.1-cjson.a', 'liblua5.1-bitop.a', 'libxxhash.a'];
  const llhttp = path.join(system, 'usr/share/llhttp/llhttp.c');
  return [...names.map((name) => path.join(system, 'usr/lib', triplet, name)), llhttp];
}

/**
 * Where the libraries of that platform are: this system, or a folder like it.
 * @param {Platform} platform
 */
function systemOf({ debian }) {
  const release = fs.readFileSync('/etc/os-release', 'utf8');
  const isHere = run('dpkg', ['--print-architecture']).trim() === debian;
  return isHere && /^ID=debian$/m.test(release) && /^VERSION_ID="12"$/m.test(release)
    ? '/'
    : run('scripts/lib/debian-libraries', [debian]).trim();
}

/**
 * What compilers and pkg-config need to build for it.
 * @param {Platform} platform
 * @param {string} system
 * @returns {Record<string, string>}
 */
function toolsOf({ triplet }, system) {
  const cc = `${triplet}-gcc`;
  if (system === '/') {
    return { CC: cc };
  }
  const libraries = path.join(system, 'usr/lib', triplet);
  return {
    CC: cc,
    CFLAGS: `-isystem ${system}/usr/include -isystem ${system}/usr/include/${triplet}`,
    LDFLAGS: `-L${libraries} -Wl,-rpath-link,${libraries}:${path.join(system, 'lib', triplet)}`,
    PKG_CONFIG_LIBDIR: path.join(libraries, 'pkgconfig'),
    PKG_CONFIG_SYSROOT_DIR: system,
  };
}

/**
 * @param {Platform} platform
 * @param {string} system
 * @returns {string} the server's file
 */
function buildServer(platform, system) {
  if (run('dpkg', ['--print-architecture']).trim() === platform.debian) {
    run('scripts/build', ['release', 'invoke-kvd']);
    return path.join(TREE, 'build/node/invoke-kvd');
  }
  const folder = path.join(TREE, 'build-npm', platform.name);
  const tools = toolsOf(platform, system);
  const options = {
    CMAKE_BUILD_TYPE: 'Release',
    CMAKE_FIND_ROOT_PATH: system,
    CMAKE_LIBRARY_ARCHITECTURE: platform.triplet,
    CMAKE_SYSTEM_NAME: 'Linux',
    CMAKE_SYSTEM_PROCESSOR: platform.triplet.split('-')[0],
    IKV_TESTS: 'OFF',
    IKV_WHOLE_SERVER: 'OFF', // takes long, and this one is for tests
  };
  const definitions = Object.entries(options).map(([key, value]) => `-D${key}=${value}`);
  run('cmake', ['-S', '.', '-B', folder, '-G', 'Ninja', ...definitions], tools);
  run('cmake', ['--build', folder, '--parallel', '2', '--target', 'invoke-kvd', '--', '--quiet'], tools);
  return path.join(folder, 'node/invoke-kvd');
}

/**
 * The libraries that a program is linked with, and theirs.
 * @param {string} program
 * @param {string} system
 * @param {string} triplet
 * @returns {Map<string, string>} files by the names that are asked for
 */
function librariesOf(program, system, triplet) {
  const found = new Map();
  const waiting = [program];
  for (let file = waiting.pop(); file !== undefined; file = waiting.pop()) {
    for (const [, name] of run('readelf', ['--dynamic', file]).matchAll(/\(NEEDED\).*\[(.*)\]/g)) {
      const places = ['usr/lib', 'lib'].map((folder) => path.join(system, folder, triplet, name));
      const library = places.find((place) => fs.existsSync(place));
      if (library === undefined) {
        throw new Error(`${name}, which ${file} needs, is not in ${system}`);
      }
      if (!found.has(name)) {
        found.set(name, library);
        waiting.push(library);
      }
    }
  }
  return found;
}

/**
 * Keeps the licences of the Debian packages that files are from.
 * @param {string[]} files
 * @param {string} system
 * @returns {string[]} the source packages, with versions
 */
function keepLicences(files, system) {
  const database = `--admindir=${path.join(system, 'var/lib/dpkg')}`;
  // Packages from before /lib and /usr/lib became one name the former, and dpkg complains of the other name.
  /** @param {string} file */
  const short = (file) => file.replace(/^\/usr/, '');
  const names = files.map((file) => short(`/${path.relative(system, file)}`));
  const places = names.flatMap((name) => [name, `/usr${name}`]);
  const { stdout } = spawnSync('dpkg-query', [database, '--search', ...places], { encoding: 'utf8' });
  const lines = stdout.trim().split('\n').map((line) => line.split(': '));
  const owners = new Map(lines.map(([owner, file]) => [short(file), owner]));
  const packages = names.map((name) => owners.get(name) ?? fail(`no Debian package owns ${name}`));
  for (const [name] of packages.map((found) => found.split(':'))) {
    fs.copyFileSync(path.join(system, 'usr/share/doc', name, 'copyright'), path.join(NOTICES, `${name}.txt`));
  }
  const format = '--showformat=${source:Package} ${source:Version}\n';
  return run('dpkg-query', [database, '--show', format, ...new Set(packages)]).trim().split('\n');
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
  const libraries = librariesOf(program, system, triplet);
  for (const [asked, file] of libraries) {
    fs.copyFileSync(file, path.join(server, asked.startsWith('ld-linux') ? 'loader' : asked));
  }
  fs.copyFileSync(program, path.join(server, 'invoke-kvd'));
  fs.chmodSync(path.join(server, 'loader'), 0o755);
  run(`${triplet}-strip`, [path.join(server, 'invoke-kvd'), path.join(folder, 'invoke_kv.node')]);
  return keepLicences([...libraries.values(), ...archivesOf(platform, system)], system);
}

function add() {
  const platforms = wantedPlatforms();
  checkTools(platforms);
  const systems = platforms.map(systemOf);
  platforms.forEach((platform, i) => checkLibraries(platform, systems[i]));
  // The addon says it, too: build.js reads this.
  const version = (process.env.IKV_PACK_VERSION = versionToPack());
  copy();
  take();
  fs.mkdirSync(NOTICES, { recursive: true });
  const sources = platforms.flatMap((platform, i) => addPlatform(platform, systems[i]));
  fs.writeFileSync(
    path.join(NOTICES, 'README.txt'),
    'The folders beside this one contain libraries of Debian, unchanged. Their licences are here, and Debian has\n' +
      `their sources, in these versions:\n\n${[...new Set(sources)].sort().join('\n')}\n`,
  );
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
