// The substitutes for runtimes that have only the JavaScript language. tests/frameworks/isolated-vm runs the same
// program in a real isolate.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import vm from 'node:vm';
import { MessageChannel } from 'node:worker_threads';
import bare from '../../lib/bare-codecs.js';
import host from '../../lib/host.js';
import memory from '../../lib/memory.js';
import { expected, useEverything } from '../lib/bare-program.mjs';

const EDGES = [0, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc1, 0xc2, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5];

test('the codecs agree with those of Node.js', () => {
  for (let size = 0; size < 300; size++) {
    const noise = createHash('shake128', { outputLength: size }).update(String(size)).digest();
    const bytes = Buffer.from(noise.map((byte) => EDGES[byte % EDGES.length]));
    const text = bytes.toString() + noise.toString('utf16le');
    assert.equal(bare.decodeUtf8(bytes), bytes.toString());
    assert.deepEqual(Buffer.from(bare.encodeUtf8(text)), Buffer.from(text));
    assert.equal(bare.encodeBase64(noise), noise.toString('base64'));
    assert.deepEqual(Buffer.from(bare.decodeBase64(noise.toString(size % 2 ? 'base64' : 'base64url'))), noise);
    assert.deepEqual(Buffer.from(bare.sha256(noise)), createHash('sha256').update(noise).digest());
  }
});

test('the guest works in an empty context', async () => {
  const parsingContext = vm.createContext();
  const modules = {};
  const load = (name) => {
    if (modules[name] === undefined) {
      const source = fs.readFileSync(path.join(import.meta.dirname, '../../lib', name), 'utf8');
      vm.compileFunction(source, ['require', 'module'], { parsingContext })(load, (modules[name] = {}));
    }
    return modules[name].exports;
  };
  const { port1, port2 } = new MessageChannel();
  const session = host.serveKv(/** @type {any} */ (memory.createMemoryKv({ values: 'rich' })), port1);
  try {
    const kv = await load('./guest.js').connectGuest(port2);
    assert.equal(await vm.runInContext(`(${useEverything})`, parsingContext)(kv), expected);
  } finally {
    await session.close();
    port1.close();
  }
});
