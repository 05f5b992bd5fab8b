// Writes the files of a release and their checksums. scripts/release describes the arguments, and runs this program:
//
//   node release.js OUTPUT [--only=PART]... [--base=IMAGE] [--quick] [PLATFORM]...
'use strict';

const { createHash } = require('node:crypto');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { parseArgs } = require('node:util');
const {
  PLATFORMS, TREE, archivesOf, build, missingLibraries, missingTools, fail, finishNotices, keepLicences, librariesOf, run, systemOf,
} = require('./bundle.js');

const PROGRAMS = ['node/invoke-kvd', 'client/cli/invoke-kv'];
// These keep their paths in the archive, because the manual refers to them by path.
const SUPPORT_FILES = [
  'docs', 'monitoring', 'packaging/systemd', 'packaging/invoke-kvd.conf', 'packaging/backup.conf', 'packaging/haproxy.cfg',
  'scripts/make-certs', 'scripts/lib/common.sh',
];
// The host provides glibc, because name resolution depends on its modules.
const GLIBC = /^(ld-linux.*|lib(c|dl|m|pthread|resolv|rt))\.so/;
const GLIBC_MINOR_MAX = 39; // Ubuntu 24.04
const VERSION = run('scripts/lib/version', []).trim();

const scratch = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-release-'));

/**
 * @param {string[]} files
 * @returns {string} the oldest version of glibc that has all symbols of these files
 */
function requiredGlibc(files) {
  const versions = run('readelf', ['--version-info', ...files]).matchAll(/Name: GLIBC_2\.(\d+)/g);
  const minor = Math.max(...[...versions].map(([, number]) => Number(number)));
  return minor <= GLIBC_MINOR_MAX ? `2.${minor}` : fail(`the programs would need glibc 2.${minor}; build them on Debian 12`);
}

/**
 * @param {import('./bundle.js').Platform} platform
 * @param {string} root the directory to create
 * @param {boolean} optimize
 */
function stagePrograms(platform, root, optimize) {
  const system = systemOf(platform);
  const built = build(platform, system, PROGRAMS.map((file) => path.basename(file)), optimize);
  const programs = PROGRAMS.map((file) => path.join(root, 'bin', path.basename(file)));
  PROGRAMS.forEach((file, i) => fs.cpSync(path.join(built, file), programs[i]));
  run(`${platform.triplet}-strip`, programs);

  const libraries = [...librariesOf(programs, system, platform.triplet, ['libcurl.so.4'])].filter(([name]) => !GLIBC.test(name));
  for (const [name, file] of libraries) {
    fs.cpSync(file, path.join(root, 'lib/invoke-kv', name), { dereference: true });
  }
  const files = libraries.map(([, file]) => file);
  const notices = path.join(root, 'licences');
  finishNotices(keepLicences([...files, ...archivesOf(platform, system)], system, notices), notices);
  fs.cpSync(path.join(TREE, 'packaging/deb/copyright'), path.join(root, 'copyright'));
  for (const file of SUPPORT_FILES) {
    fs.cpSync(path.join(TREE, file), path.join(root, file), { recursive: true });
  }
  fs.writeFileSync(
    path.join(root, 'README.txt'),
    `invoke-kv ${VERSION} for ${platform.name}. It needs glibc ${requiredGlibc([...programs, ...files])} or later.

You can move this directory anywhere. To run a single node:

    export PATH="$PWD/bin:$PATH"
    invoke-kvd --single data &
    invoke-kv set greeting hello

See docs/operations.md for clusters and systemd, and licences/README.txt for the bundled libraries.
`,
  );
}

/** @param {string} root the directory to create */
function stageChart(root) {
  fs.cpSync(path.join(TREE, 'packaging/helm/invoke-kv'), root, { recursive: true });
  const file = path.join(root, 'Chart.yaml');
  const versions = `version: ${VERSION}\nappVersion: "${VERSION}"`;
  fs.writeFileSync(file, fs.readFileSync(file, 'utf8').replace(/^(#.*\n)*version: .*/m, versions));
}

/**
 * @param {string} file the archive to write
 * @param {string} name its top directory
 * @param {(root: string) => void} stage creates that directory
 */
function writeArchive(file, name, stage) {
  const staging = fs.mkdtempSync(path.join(scratch, 'archive-'));
  stage(path.join(staging, name));
  const normalized = ['--sort=name', '--owner=0', '--group=0', '--mode=u+w,go=rX'];
  run('tar', ['--create', '--gzip', ...normalized, '--file', file, '--directory', staging, name]);
}

/** @returns {string} the directory of the Debian packages, which are built once */
function buildPackages() {
  const folder = path.join(scratch, 'debian/packages');
  if (!fs.existsSync(folder)) {
    run('scripts/package', ['--output', folder]);
  }
  return folder;
}

/**
 * The release's own package replaces the Containerfile's build stage, so the image has the same server.
 * @param {string} file
 * @param {string} [base]
 */
function writeImage(file, base) {
  const packages = buildPackages();
  const stage = path.join(scratch, 'image');
  for (const name of fs.readdirSync(packages).filter((other) => other.startsWith('invoke-kv_'))) {
    fs.cpSync(path.join(packages, name), path.join(stage, 'packages', name));
  }
  const tag = `invoke-kv:${VERSION}`;
  run('buildah', [
    'build', '--isolation=chroot', `--build-context=build=${stage}`, ...(base === undefined ? [] : [`--build-arg=BASE=${base}`]),
    `--tag=docker-archive:${file}:${tag}`, '--file=packaging/container/Containerfile', '.',
  ]);
  run('gzip', ['--no-name', file]);
}

/**
 * npm names the tarball before the package's scripts put the commit's version into it, so it is renamed.
 * @param {string} file
 * @param {import('./bundle.js').Platform[]} platforms
 */
function writeTarball(file, platforms) {
  const folder = fs.mkdtempSync(path.join(scratch, 'npm-'));
  const names = platforms.flatMap(({ name }) => (name === 'linux-x64' ? [name, `${name}-musl`] : [name]));
  run('npm', ['pack', './client/nodejs', '--pack-destination', folder, '--ignore-scripts=false', '--loglevel=warn'], { IKV_PLATFORMS: names.join() });
  fs.renameSync(path.join(folder, fs.readdirSync(folder)[0]), file);
}

/**
 * Lists only the files of this run, because the output directory may have those of earlier ones.
 * @param {string} folder
 * @param {string} output
 */
function publish(folder, output) {
  const sums = fs.readdirSync(folder).sort().map((name) => {
    const file = path.join(output, name);
    fs.copyFileSync(path.join(folder, name), file);
    console.log(file);
    return `${createHash('sha256').update(fs.readFileSync(file)).digest('hex')}  ${name}\n`;
  });
  fs.writeFileSync(path.join(output, 'SHA256SUMS'), sums.join(''));
}

function main() {
  const { values: { only, base, quick }, positionals: [output, ...names] } = parseArgs({
    allowPositionals: true,
    options: { only: { type: 'string', multiple: true }, base: { type: 'string' }, quick: { type: 'boolean' } },
  });
  const platforms = PLATFORMS.filter(({ name }) => names.length === 0 || names.includes(name));
  const missing = [...missingTools(platforms), ...platforms.flatMap((platform) => missingLibraries(platform, systemOf(platform)))];
  if (missing.length > 0) {
    fail(`cannot build the release without ${missing.join(', ')}`);
  }
  const folder = path.join(scratch, 'release');
  fs.mkdirSync(folder);
  fs.mkdirSync(output, { recursive: true });
  const parts = {
    packages: () => fs.cpSync(buildPackages(), folder, { recursive: true }),
    image: () => writeImage(path.join(folder, `invoke-kv-image-${VERSION}.tar`), base),
    archives: () => platforms.forEach((platform) => {
      const name = `invoke-kv-${VERSION}-${platform.name}`;
      writeArchive(path.join(folder, `${name}.tar.gz`), name, (root) => stagePrograms(platform, root, !quick));
    }),
    chart: () => writeArchive(path.join(folder, `invoke-kv-chart-${VERSION}.tgz`), 'invoke-kv', stageChart),
    npm: () => writeTarball(path.join(folder, `invoke-kv-${VERSION}.tgz`), platforms),
  };
  for (const [name, write] of Object.entries(parts).filter(([part]) => only?.includes(part) ?? true)) {
    console.error(`building: ${name} ...`);
    write();
  }
  publish(folder, output);
}

try {
  main();
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
} finally {
  fs.rmSync(scratch, { recursive: true });
}
