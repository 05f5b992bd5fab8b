// Builds the programs for a platform, and bundles them with the Debian 12 libraries that they need and the notices of
// those libraries. Both the release archive and the npm package are made this way.
'use strict';

const { execFileSync, spawnSync } = require('node:child_process');
const fs = require('node:fs');
const path = require('node:path');

const TREE = path.dirname(__dirname);
// Where ccache is installed, objects that were compiled before are taken from it, in any clone.
const CCACHE = { PATH: `/usr/lib/ccache:${process.env.PATH}`, CCACHE_BASEDIR: TREE, CCACHE_NOHASHDIR: '1' };

const TOOLS = ['dpkg', 'dpkg-query', 'pkg-config', 'readelf', 'cmake', 'ninja'];

/** @typedef {{ name: string, debian: string, triplet: string }} Platform */
/** @type {Platform[]} */
const PLATFORMS = [
  { name: 'linux-x64', debian: 'amd64', triplet: 'x86_64-linux-gnu' },
  { name: 'linux-arm64', debian: 'arm64', triplet: 'aarch64-linux-gnu' },
];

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
 * Lists the missing tools, so that the caller can report all of them before it compiles anything.
 * @param {Platform[]} platforms
 * @param {string[]} [compilers] further compilers
 */
function missingTools(platforms, compilers = []) {
  const program = { input: '#include <stdlib.h>\nint main(void) { return 0; }\n' };
  return [
    ...TOOLS.filter((tool) => !works(tool, ['--version'])),
    ...platforms
      .map(({ triplet }) => `${triplet}-gcc`)
      .concat(compilers)
      .filter((compiler) => !works(compiler, ['-x', 'c', '-', '-o', '/dev/null'], program)),
  ];
}

/**
 * The same for libraries.
 * @param {Platform} platform
 * @param {string} system
 */
function missingLibraries(platform, system) {
  const env = { ...process.env, ...toolsOf(platform, system) };
  return [
    ...modules().filter((name) => !works('pkg-config', ['--exists', name], { env })),
    ...archivesOf(platform, system).filter((file) => !fs.existsSync(file)),
  ].map((name) => `${name} for ${platform.name}`);
}

/**
 * Linked into the addon, and into the server.
 * @param {Platform} platform
 * @param {string} system
 */
function archivesOf({ triplet }, system) {
  const names = ['libssl.a', 'libhiredis.a', 'liblua5.1.a', 'liblua5.1-cjson.a', 'liblua5.1-bitop.a', 'libxxhash.a',
    'libmsgpackc.a'];
  const llhttp = path.join(system, 'usr/share/llhttp/llhttp.c');
  return [...names.map((name) => path.join(system, 'usr/lib', triplet, name)), llhttp];
}

/** @param {Platform} platform */
function isNative({ debian }) {
  return run('dpkg', ['--print-architecture']).trim() === debian;
}

/**
 * Where the libraries of that platform are: this system, or a folder like it.
 * @param {Platform} platform
 */
function systemOf(platform) {
  const release = fs.readFileSync('/etc/os-release', 'utf8');
  return isNative(platform) && /^ID=debian$/m.test(release) && /^VERSION_ID="12"$/m.test(release)
    ? '/'
    : run('scripts/lib/debian-libraries', [platform.debian]).trim();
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
 * @param {string[]} targets
 * @param {boolean} optimize whether to use link-time optimization, which takes minutes
 * @returns {string} the build directory
 */
function build(platform, system, targets, optimize) {
  const folder = path.join(TREE, `build-${platform.name}`);
  const tools = toolsOf(platform, system);
  const cross = {
    CMAKE_FIND_ROOT_PATH: system,
    CMAKE_LIBRARY_ARCHITECTURE: platform.triplet,
    CMAKE_SYSTEM_NAME: 'Linux',
    CMAKE_SYSTEM_PROCESSOR: platform.triplet.split('-')[0],
  };
  const options = {
    ...(system === '/' ? {} : cross),
    CMAKE_BUILD_TYPE: 'Release',
    CMAKE_BUILD_WITH_INSTALL_RPATH: 'ON',
    // Unlike DT_RUNPATH, DT_RPATH also applies to the dependencies of the bundled libraries.
    CMAKE_EXE_LINKER_FLAGS: `${tools.LDFLAGS ?? ''} -Wl,--disable-new-dtags`,
    CMAKE_INSTALL_RPATH: '$ORIGIN/../lib/invoke-kv',
    IKV_TESTS: 'OFF',
    IKV_WHOLE_SERVER: optimize ? 'ON' : 'OFF',
  };
  const definitions = Object.entries(options).map(([key, value]) => `-D${key}=${value}`);
  run('cmake', ['-S', '.', '-B', folder, '-G', 'Ninja', ...definitions], tools);
  run('cmake', ['--build', folder, '--parallel', '2', '--target', ...targets, '--', '--quiet'], tools);
  return folder;
}

/**
 * Finds the shared libraries that the programs need, directly or indirectly.
 * @param {string[]} programs
 * @param {string} system
 * @param {string} triplet
 * @param {string[]} [loaded] libraries that the programs open at run time
 * @returns {Map<string, string>} the path of each soname
 */
function librariesOf(programs, system, triplet, loaded = []) {
  /** @param {string} file */
  const neededBy = (file) => [...run('readelf', ['--dynamic', file]).matchAll(/\(NEEDED\).*\[(.*)\]/g)].map(([, name]) => name);
  const names = new Set([...programs.flatMap(neededBy), ...loaded]);
  const found = new Map();
  for (const name of names) {
    const places = ['usr/lib', 'lib'].map((folder) => path.join(system, folder, triplet, name));
    const library = places.find((place) => fs.existsSync(place)) ?? fail(`the library ${name} is not in ${system}`);
    found.set(name, library);
    neededBy(library).forEach((needed) => names.add(needed));
  }
  return found;
}

/**
 * Keeps the licences of the Debian packages that files are from.
 * @param {string[]} files
 * @param {string} system
 * @param {string} notices the directory that receives them
 * @returns {string[]} the source packages, with versions
 */
function keepLicences(files, system, notices) {
  fs.mkdirSync(notices, { recursive: true });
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
    fs.copyFileSync(path.join(system, 'usr/share/doc', name, 'copyright'), path.join(notices, `${name}.txt`));
  }
  const format = '--showformat=${source:Package} ${source:Version}\n';
  return run('dpkg-query', [database, '--show', format, ...new Set(packages)]).trim().split('\n');
}

/**
 * Lists the source packages, and adds the licence texts that Debian's notices refer to.
 * @param {string[]} sources
 * @param {string} notices
 */
function finishNotices(sources, notices) {
  for (const name of fs.readdirSync(notices).filter((file) => file.endsWith('.txt'))) {
    const text = fs.readFileSync(path.join(notices, name), 'utf8');
    for (const [file, licence] of text.matchAll(/\/usr\/share\/(common-licenses\/[\w.-]*\w)/g)) {
      if (fs.existsSync(file)) {
        fs.cpSync(file, path.join(notices, licence), { dereference: true });
      }
    }
  }
  fs.writeFileSync(
    path.join(notices, 'README.txt'),
    'This distribution includes unmodified Debian libraries, as shared libraries or linked into its programs. Their\n' +
      `notices are in this directory. Debian provides these source packages:\n\n${[...new Set(sources)].sort().join('\n')}\n`,
  );
}

module.exports = {
  PLATFORMS, TREE, archivesOf, build, missingLibraries, missingTools, fail, finishNotices, isNative, keepLicences, librariesOf, run,
  systemOf, toolsOf,
};
