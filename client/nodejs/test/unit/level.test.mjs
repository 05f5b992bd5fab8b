// Commands that a cluster learns later, or never.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { advance } from '../lib/simulated-time.mjs';
import errorsModule from '../../lib/errors.js';
import levelModule from '../../lib/level.js';

const { errorOf } = errorsModule;
const { whenKnown } = levelModule;
const refused = (message) => errorOf(26, message);

function failing(message, times = Infinity) {
  const ask = async () => {
    ask.asked += 1;
    if (ask.asked <= times) {
      throw refused(message);
    }
    return 'done';
  };
  ask.asked = 0;
  return ask;
}

test('a new cluster is waited for', async () => {
  const ask = failing("ERR 'atomic' needs feature level 3, see CLUSTER LEVEL", 3);
  const [result] = await Promise.all([whenKnown({}, ask), advance(200)]);
  assert.equal(result, 'done');
  assert.equal(ask.asked, 4);
});

test('one of an earlier release says so at once', async () => {
  const ask = failing("ERR unknown command 'ATOMIC', with args beginning with: 'SET' ");
  const message = /^the cluster does not support this call yet: upgrade all its nodes \(ERR unknown command/;
  await assert.rejects(whenKnown({}, ask), { name: 'KvError', code: 'UNSUPPORTED', retryable: false, message });
  assert.equal(ask.asked, 1);
  await assert.rejects(whenKnown({}, failing('ERR syntax error')), { code: 'REFUSED' });
  await assert.rejects(whenKnown({}, failing('ERR syntax error'), 'syntax_error'), { code: 'UNSUPPORTED' });
});

test('one that stays at its level is waited for once', async () => {
  const connection = {};
  const text = "ERR 'browse' needs feature level 3, see CLUSTER LEVEL";
  await Promise.all([assert.rejects(whenKnown(connection, failing(text)), { code: 'UNSUPPORTED' }), advance(5100)]);
  const again = failing(text);
  await assert.rejects(whenKnown(connection, again), { code: 'UNSUPPORTED' });
  assert.equal(again.asked, 1);
});
