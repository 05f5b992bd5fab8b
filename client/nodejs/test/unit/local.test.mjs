// What startLocal() does when it cannot start a server.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import local from '../../lib/local.js';

test('an option that it does not have', async () => {
  const message = 'startLocal() has no option confg; did you mean config?';
  await assert.rejects(local.startLocal(/** @type {any} */ ({ confg: { shards: 4 } })), { name: 'TypeError', message });
});

test('a server that exits early is tried again, whatever it logs', async (t) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'local-test-'));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const server = path.join(folder, 'server');
  fs.writeFileSync(server, '#!/bin/sh\nprintf x >>"$0.runs"\necho cannot serve HTTP >&2\n', { mode: 0o755 });
  await assert.rejects(local.startLocal({ server }), { name: 'Error', message: /ended\ncannot serve HTTP/ });
  assert.equal(fs.readFileSync(`${server}.runs`, 'utf8'), 'xxxxx');
});
