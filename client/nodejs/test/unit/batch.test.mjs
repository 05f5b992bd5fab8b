// Texts as they cross over to the addon: every byte, whatever the characters, the length and the place
// in the batch. Needs neither a cluster nor a compiler.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import batchModule from '../../lib/batch.js';
import addon from './addon.cjs';

const { Batch } = batchModule;
const ARENA = 64 * 1024;

// One to four bytes a character, and half a surrogate pair, which becomes U+FFFD.
const CHARACTERS = ['a', 'ü', '漢', '\u{1f600}', '\ud800'];
// Around each length at which the batch does something else, in characters and in bytes.
const TURNS = [ARENA / 4, ARENA / 3, ARENA / 2, ARENA, 3 * ARENA];
const LENGTHS = [0, 1, 47, 48, 49, ...TURNS.flatMap((n) => [-1, 1, 2].map((more) => Math.floor(n) + more))];

function textOf(character, length) {
  return character.repeat(Math.ceil(length / character.length));
}

// What was handed over, whole, in as many batches as it took.
function handedOver(write) {
  addon.batches.length = 0;
  const batch = new Batch();
  write(batch);
  batch.flush();
  return addon.batches;
}

function add(batch, size, valueSize) {
  batch.add(2, 0, 0, size, valueSize, 0, 0, () => {}, assert.fail, () => {});
}

function assertText(before, key, value) {
  const sizes = [];
  const batches = handedOver((batch) => {
    if (before > 0) {
      add(batch, batch.text('b'.repeat(before)), 0);
    }
    sizes.push(batch.text(key), batch.text(value));
    add(batch, ...sizes);
  });
  const expected = Buffer.from('b'.repeat(before) + key.toWellFormed() + value.toWellFormed());
  const what = `${before} bytes, then ${key.length} and ${value.length} of ${escape(value.slice(0, 2))}`;
  assert.deepEqual(sizes, [Buffer.byteLength(key), Buffer.byteLength(value)], what);
  assert.ok(Buffer.concat(batches.map(({ bytes }) => bytes)).equals(expected), what);
}

test('texts of every length and character arrive whole', () => {
  for (const character of CHARACTERS) {
    for (const length of LENGTHS) {
      assertText(0, 'key', textOf(character, length));
      assertText(0, `${'k'.repeat(length % 60)}`, `x${textOf(character, length)}`);
    }
  }
});

test('texts at the end of the arena and of a batch arrive whole', () => {
  for (const character of CHARACTERS) {
    for (const before of [ARENA - 150, ARENA - 49, ARENA - 3, ARENA, 1024 * 1024 - 1]) {
      for (const length of [1, 48, 50, 1000]) {
        assertText(before, textOf(character, 3), textOf(character, length));
      }
    }
  }
});

test('pieces have their sizes in bytes before them', () => {
  const texts = CHARACTERS.flatMap((character) => LENGTHS.map((length) => textOf(character, length)));
  const batches = handedOver((batch) => {
    texts.forEach((text) => batch.piece(text));
    add(batch, texts.length, 0);
  });
  const bytes = Buffer.concat(batches.map((batch) => batch.bytes));
  let at = 0;
  for (const text of texts) {
    const expected = Buffer.from(text);
    assert.equal(bytes.readUInt32LE(at), expected.length);
    assert.ok(bytes.subarray(at + 4, at + 4 + expected.length).equals(expected));
    at += 4 + expected.length;
  }
  assert.equal(at, bytes.length);
});

test('more requests than a batch holds leave in several, each with its own texts', () => {
  const words = Array.from({ length: 3000 }, (_, i) => `${i}${textOf(CHARACTERS[i % 4], i % 100)}`);
  const batches = handedOver((batch) => words.forEach((word) => add(batch, batch.text(word), 0)));
  const seen = [];
  for (const { fields, bytes } of batches) {
    let at = 0;
    for (let i = 0; i < fields.length; i += 8) {
      seen.push(bytes.toString('utf8', at, at + fields[i + 4]));
      at += fields[i + 4];
    }
    assert.equal(at, bytes.length);
  }
  assert.ok(batches.length > 2);
  assert.deepEqual(seen, words);
});

test('a request that is aborted while it waits for a watch is not sent', () => {
  const batches = handedOver((batch) => {
    batch.projects[0] = 'p';
    batch.timeout = 60000;
    batch.gate.add(1, 'p');
    add(batch, batch.text('aborted'), 0);
    add(batch, batch.text('kept'), 0);
    batch.abandon(0);
    batch.gate.remove(1);
    assert.deepEqual([batch.pending, batch.budget.bytes], [1, 0]);
  });
  assert.deepEqual(batches.map(({ bytes }) => String(bytes)), ['kept']);
});

test('the calls of separate events leave in one batch, in order', async () => {
  addon.batches.length = 0;
  const batch = new Batch();
  const { port1, port2 } = new MessageChannel();
  await new Promise((resolve) => {
    port1.on('message', (text) => resolve(add(batch, batch.text(text), 0)));
    [...'abc'].forEach((text) => port2.postMessage(text));
  });
  await new Promise(setImmediate);
  port1.close();
  assert.deepEqual(addon.batches.map(({ bytes }) => String(bytes)), ['abc']);
});

test('requests are submitted before a later watch opens and before their project closes', () => {
  const steps = handedOver((batch) => {
    batch.handle = {};
    add(batch, batch.text('a'), 0);
    batch.openWatch(0, '', 0, false);
    add(batch, batch.text('b'), 0);
    batch.closeProject(0);
  });
  assert.deepEqual(steps.map((step) => String(step.bytes ?? step)), ['a', 'watchOpen', 'b', 'projectClose']);
});

test('the waiting requests of one project leave room for those of another', () => {
  const batch = new Batch();
  batch.projects = ['busy', 'quiet'];
  let id = 0;
  while (batch.hold(id, 0)) {
    id++;
  }
  assert.deepEqual([id, batch.hold(id + 1, 1)], [100000, true]);
});
