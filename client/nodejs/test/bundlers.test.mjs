// Programs that esbuild and webpack make one file of: with the lines of docs/nodejs.md they find the package
// where it is installed.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { MessageChannel } from 'node:worker_threads';
import * as esbuild from 'esbuild';
import { serveKv } from 'invoke-kv/host';
import { createMemoryKv } from 'invoke-kv/memory';
import webpack from 'webpack';
import { seeds, SLOW } from './lib/store.mjs';

const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'ikv-bundle-'));
after(() => fs.rmSync(folder, { recursive: true }));

fs.mkdirSync(path.join(folder, 'node_modules'));
fs.symlinkSync(path.dirname(import.meta.dirname), path.join(folder, 'node_modules/invoke-kv'));
const entry = path.join(folder, 'program.js');
fs.writeFileSync(
  entry,
  `import { connect } from 'invoke-kv';
  connect(process.argv[2]).then(async (store) => {
    const kv = store.project('bundled');
    await kv.set('key', 'fine');
    console.log(await kv.get('key'));
    await store.close();
  });`,
);

async function run(bundle) {
  const { stdout } = await promisify(execFile)(process.execPath, [path.join(folder, bundle), seeds().join()], {
    timeout: 20000 * SLOW,
  });
  assert.equal(stdout, 'fine\n');
}

// The package is part of the bundle: the error names the line that is missing.
async function runWhole(bundle, line) {
  const failed = await run(bundle).catch((error) => error);
  assert.match(failed.stderr, /cannot be bundled/);
  assert.ok(failed.stderr.includes(line) && failed.stderr.includes("serverExternalPackages: ['invoke-kv']"));
}

/** @param {{ format: 'cjs' | 'esm', external?: string[] }} options */
async function bundleByEsbuild(options) {
  const outfile = path.join(folder, options.format === 'cjs' ? 'esbuild.cjs' : 'esbuild.mjs');
  const common = { entryPoints: [entry], outfile, bundle: true, logLevel: /** @type {const} */ ('silent') };
  const { warnings } = await esbuild.build({ ...common, ...options, platform: 'node' });
  assert.deepEqual(warnings, []);
  return path.basename(outfile);
}

test('esbuild', async () => {
  await run(await bundleByEsbuild({ format: 'cjs', external: ['invoke-kv'] }));
  await run(await bundleByEsbuild({ format: 'esm', external: ['invoke-kv'] }));
  await runWhole(await bundleByEsbuild({ format: 'cjs' }), '--external:invoke-kv');
  await runWhole(await bundleByEsbuild({ format: 'esm' }), '--external:invoke-kv');
});

test('a guest that is bundled as an ES module stores rich values', async (context) => {
  const outfile = path.join(folder, 'guest.mjs');
  await esbuild.build({ entryPoints: ['invoke-kv/guest'], absWorkingDir: folder, outfile, bundle: true, format: 'esm', platform: 'node' });
  const { port1, port2 } = new MessageChannel();
  context.after(() => port1.close());
  serveKv(createMemoryKv({ values: 'rich' }), port1);
  const kv = await (await import(outfile)).connectGuest(port2);
  await kv.set('at', new Date(0));
  assert.deepEqual(await kv.get('at'), new Date(0));
});

async function bundleByWebpack(options) {
  const output = { path: folder, filename: 'webpack.cjs' };
  const compiler = webpack({ mode: 'production', target: 'node', entry, output, ...options });
  const stats = await promisify(compiler.run.bind(compiler))();
  return stats?.toJson({ all: false, errors: true, warnings: true });
}

test('webpack', async () => {
  const externals = { 'invoke-kv': 'commonjs invoke-kv' };
  const { errors, warnings } = (await bundleByWebpack({ externals })) ?? {};
  assert.deepEqual([errors, warnings], [[], []]);
  await run('webpack.cjs');
  await bundleByWebpack({});
  await runWhole('webpack.cjs', "externals: { 'invoke-kv': 'commonjs invoke-kv' }");
});
