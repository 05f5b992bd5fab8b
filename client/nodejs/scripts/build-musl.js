// Builds the addon for musl on Debian for x86-64. src/musl/glibc_symbols.c explains how it can use Debian's libraries.
//
//   node scripts/build-musl.js OUTPUT [SYSTEM]      SYSTEM is the root folder of those libraries; the default is /
'use strict';

const { execFileSync } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');

const LIBC = '/lib/ld-musl-x86_64.so.1';

/**
 * Lists dynamic symbols, except undefined weak ones.
 * @param {string} file
 * @param {string} filter an option of nm
 */
function symbolsOf(file, filter) {
  const listing = execFileSync('nm', ['--dynamic', filter, file], { encoding: 'utf8' });
  return [...listing.matchAll(/ [A-Z] (\S+)$/gm)].map(([, name]) => name);
}

const [output, system = '/'] = process.argv.slice(2);
const scratch = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-musl-'));
process.on('exit', () => fs.rmSync(scratch, { recursive: true }));

// The compiler must find the headers of the two libraries, but not those of glibc next to them.
for (const folder of ['hiredis', 'openssl', 'x86_64-linux-gnu/openssl']) {
  fs.cpSync(path.join(system, 'usr/include', folder), path.join(scratch, path.basename(folder)), { recursive: true });
}
const object = path.join(scratch, 'glibc_symbols.o');
execFileSync('musl-gcc', [
  '-std=c11', '-O2', '-fPIC', '-fvisibility=hidden', '-fno-builtin', '-Wall', '-Wextra', '-Werror',
  '-c', path.join(__dirname, '../src/musl/glibc_symbols.c'), '-o', object,
]);
execFileSync(process.execPath, [path.join(__dirname, 'build.js'), '--output', output], {
  stdio: 'inherit',
  env: {
    ...process.env,
    CC: 'musl-gcc',
    CFLAGS: `-isystem ${scratch} -g0 -Werror=frame-larger-than=65536`, // musl gives a thread 128 KiB of stack
    LDFLAGS: `-s ${object}`,
    PKG_CONFIG_LIBDIR: path.join(system, 'usr/lib/x86_64-linux-gnu/pkgconfig'),
    PKG_CONFIG_SYSROOT_DIR: system,
    PKG_CONFIG_SYSTEM_INCLUDE_PATH: `/usr/include:${path.join(system, 'usr/include')}`,
  },
});

const available = new Set(symbolsOf(LIBC, '--defined-only'));
const missing = symbolsOf(path.join(output, 'invoke_kv.node'), '--undefined-only').filter((name) => !available.has(name) && !name.startsWith('napi_'));
if (missing.length > 0) {
  throw new Error(`musl lacks ${missing.join(', ')}: add definitions to src/musl/glibc_symbols.c`);
}
