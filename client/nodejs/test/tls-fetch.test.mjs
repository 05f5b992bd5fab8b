// The transport over HTTPS with a private CA.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { expected } from './lib/edge-program.mjs';
import { open, urls } from './lib/over-fetch.mjs';

const nodes = urls().map((url) => url.replace('http:', 'https:'));

test('an untrusted certificate is refused', async () => {
  await assert.rejects(open({ nodes }).project('p').incr('n'), { code: 'TLS', outcome: 'not-done' });
});

test('NODE_EXTRA_CA_CERTS makes the CA trusted', () => {
  const program = `import('./lib/edge-program.mjs').then(({ run }) => run('${nodes}', 'p')).then(console.log)`;
  const output = execFileSync(process.execPath, ['-e', program], { cwd: import.meta.dirname, env: { NODE_EXTRA_CA_CERTS: process.env.IKV_CA } });
  assert.equal(String(output), `${expected}\n`);
});
