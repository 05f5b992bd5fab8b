// Generates two clients from a node's OpenAPI description, type-checks a program that uses them, and runs it.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { test } from 'node:test';
import { nodes } from '../clients/lib/cluster.mjs';

const modules = path.join(import.meta.dirname, 'node_modules');
const cwd = path.dirname(process.env.IKV_CLUSTER ?? '');

function run(tool, ...words) {
  const { status, stdout, stderr } = spawnSync(path.join(modules, '.bin', tool), words, { cwd, encoding: 'utf8' });
  assert.equal(status, 0, stdout + stderr);
}

test('generated clients compile and call the server', async () => {
  const baseUrl = `${nodes()[0].url}/api/v1`;
  fs.writeFileSync(path.join(cwd, 'openapi.json'), await (await fetch(`${baseUrl}/openapi.json`)).text());
  fs.symlinkSync(modules, path.join(cwd, 'node_modules'));
  fs.copyFileSync(path.join(import.meta.dirname, 'openapi-program.ts'), path.join(cwd, 'program.ts'));
  run('openapi-typescript', 'openapi.json', '--output', 'schema.ts');
  run('openapi-ts', '--input', './openapi.json', '--output', 'sdk');
  run('tsc', '--strict', '--skipLibCheck', '--esModuleInterop', '--target', 'es2022', '--module', 'commonjs', 'program.ts');
  const { main } = createRequire(import.meta.url)(path.join(cwd, 'program.js'));
  assert.deepEqual(await main(baseUrl, `Basic ${btoa(`admin:${process.env.IKV_ADMIN}`)}`), ['shop', 'one', '/w==', 'NOKEY']);
});
