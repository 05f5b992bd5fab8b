// Concurrent updates take turns without blocking each other. Time is simulated.
import { advance } from '../lib/simulated-time.mjs';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import kvModule from '../../lib/kv.js';
import linkModule from '../../lib/memory-link.js';

const add = (n) => (n ?? 0) + 1;

function handles(...names) {
  const link = new linkModule.MemoryLink('p', undefined, Date.now);
  return names.map((name) => /** @type {any} */ (new kvModule.Kv(link, 0, name, 0)));
}

// Loses its first attempt, so that `change` runs during a turn.
function updateInTurn(kv, key, change) {
  let attempts = 0;
  return kv.update(key, (n) => [() => kv.incr(key, 0), change, add][Math.min(attempts++, 2)](n));
}

test('the handles of a project share their turns', async () => {
  const all = handles(...Array(200).fill('p'));
  let attempts = 0;
  await Promise.all(all.map((kv) => kv.update('n', async (n) => {
    attempts++;
    await kv.get('other');
    return add(n);
  })));
  assert.deepEqual([await all[0].get('n'), attempts], [200, 399]);
});

test('nested updates finish, even in a cycle', async () => {
  const [kv] = handles('p');
  const nest = (outer, inner) => updateInTurn(kv, outer, (n) => kv.update(inner, add).then(() => add(n)));
  const all = Promise.all([nest('a', 'a'), nest('b', 'c'), nest('c', 'b')]);
  await advance(300);
  await all;
  assert.deepEqual(await kv.getMany(['a', 'b', 'c']), [2, 2, 2]);
});

test('a function that hangs delays only its key and project, and only briefly', async () => {
  const [kv, other] = handles('p', 'other');
  void updateInTurn(kv, 'n', () => new Promise(() => {}));
  await advance(10);
  await other.update('n', () => 0);
  await kv.update('m', add);
  const abort = new AbortController();
  const waiting = [{ timeout: 50 }, { signal: abort.signal }, {}].map((options) => kv.update('n', add, null, options).catch((error) => error.code));
  abort.abort({ code: 'aborted' });
  assert.equal(await waiting[1], 'aborted');
  await advance(50);
  assert.equal(await waiting[0], 'TIMEOUT');
  await advance(200);
  assert.equal(await waiting[2], 1);
});
