// command(): what becomes of answers. Their words are those of tests/conversations.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { collect } from './eventually.mjs';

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
  [['BQTAKE', 'q', 0], new Error('invalid argument')],
  [['MULTI'], new Error('invalid argument')],
];

export function commands({ fresh, isSimulated = false }) {
  test('collections return their replies, except in memory', async () => {
    const kv = await fresh();
    if (isSimulated) {
      await assert.rejects(kv.command(['HSET', 'h', 'f', 'v']), { code: 'REFUSED', message: /in-memory kv .* Redis collections/ });
      return;
    }
    for (const [command, expected] of Object.entries({
      'HSET h f v': 1, 'HGETALL h': ['f', 'v'], 'SADD s a': 1, 'SMEMBERS s': ['a'], 'ZADD z 1.5 a inf b': 2, 'ZSCORE z b': 'inf',
      'ZRANGE z 0 0 WITHSCORES': ['a', '1.5'], 'LPOP missing 2': null, 'ZMPOP 1 z MIN': ['z', [['a', '1.5']]],
    })) {
      assert.deepEqual(await kv.command(command.split(' ')), expected, command);
    }
  });

  test('calls on values work beside other types', async () => {
    const kv = await fresh();
    const [changes, entries] = [kv.watch('', { values: true }), kv.watch(['c'])];
    await entries.next();
    await kv.command([isSimulated ? 'QADD' : 'RPUSH', 'c', 'x']);
    await kv.set('s', 1);
    const calls = [kv.get('s'), kv.get('c'), kv.getBytes('c'), kv.getStream('c'), kv.getVersioned('c'), kv.incr('c'), kv.update('c', () => 1)];
    assert.deepEqual(await Promise.all(calls.map((call) => call.catch(({ code }) => code))), [1, ...Array(6).fill('WRONG_TYPE')]);
    assert.deepEqual([await kv.has('c'), await kv.getMany(['c', 's'])], [true, [null, 1]]);
    for (const order of [{}, { start: '' }]) {
      assert.deepEqual(await collect(kv.list('', order)), ['c', 's']);
      assert.deepEqual(await collect(kv.list('', { ...order, values: true })), [['s', 1]]);
    }
    const { value: [entry] } = await entries.next();
    entries.close();
    for await (const { type, kind, key, value, version } of changes) {
      if (type === 'change') {
        assert.deepEqual([kind, key, value, entry.value, entry.version], ['change', 'c', null, null, version]);
        break;
      }
    }
    assert.equal(await kv.delete('c'), true);
  });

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
