// command(): what becomes of answers. Their words are those of tests/conversations.
import assert from 'node:assert/strict';
import { test } from 'node:test';

/** @type {[words: any[], answer: any][]} */
const ANSWERS = [
  [['SET', 'k', 'hello'], true],
  [['GET', 'k'], 'hello'],
  [['GET', 'x'], null],
  [['TYPE', 'k'], 'string'],
  [['STRLEN', 'k'], 5],
  [['SET', 'n', '9223372036854775806'], true],
  [['INCR', 'n'], 2n ** 63n - 1n],
  [['MGET', 'k', 'x'], ['hello', null]],
  [['SCAN', 0], ['0', ['k', 'n']]],
  [['INCR', 'k'], new Error('ERR value is not an integer or out of range')],
  [['MULTI'], new Error('invalid argument')],
];

export function commands({ fresh }) {
  test('commands and their answers', async () => {
    const kv = await fresh();
    for (const [words, expected] of ANSWERS) {
      const answer = await kv.command(words).catch((error) => error);
      if (expected instanceof Error) {
        assert.deepEqual([answer.name, answer.message], ['KvError', expected.message], words.join(' '));
      } else {
        assert.deepEqual(answer, expected, words.join(' '));
      }
    }
    for (const bad of [[], 'GET a', [{}], undefined]) {
      await assert.rejects(kv.command(bad), TypeError);
    }
  });
}
