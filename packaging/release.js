// Writes the release archives, the packaged Helm chart and their checksums. scripts/release runs this program:
//
//   node release.js OUTPUT optimized|quick PLATFORM...
'use strict';

const { createHash } = require('node:crypto');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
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
 * @returns {string} the archive's line for SHA256SUMS
 */
function writeArchive(file, name, stage) {
  const staging = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-release-'));
  try {
    stage(path.join(staging, name));
    const normalized = ['--sort=name', '--owner=0', '--group=0', '--mode=u+w,go=rX'];
    run('tar', ['--create', '--gzip', ...normalized, '--file', file, '--directory', staging, name]);
  } finally {
    fs.rmSync(staging, { recursive: true });
  }
  console.log(file);
  return `${createHash('sha256').update(fs.readFileSync(file)).digest('hex')}  ${path.basename(file)}\n`;
}

try {
  const [output, mode, ...names] = process.argv.slice(2);
  const platforms = PLATFORMS.filter(({ name }) => names.length === 0 || names.includes(name));
  const missing = [...missingTools(platforms), ...platforms.flatMap((platform) => missingLibraries(platform, systemOf(platform)))];
  if (missing.length > 0) {
    fail(`cannot build the release without ${missing.join(', ')}`);
  }
  fs.mkdirSync(output, { recursive: true });
  const sums = platforms.map((platform) => {
    const name = `invoke-kv-${VERSION}-${platform.name}`;
    return writeArchive(path.join(output, `${name}.tar.gz`), name, (root) => stagePrograms(platform, root, mode === 'optimized'));
  });
  sums.push(writeArchive(path.join(output, `invoke-kv-chart-${VERSION}.tgz`), 'invoke-kv', stageChart));
  fs.writeFileSync(path.join(output, 'SHA256SUMS'), sums.join(''));
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
