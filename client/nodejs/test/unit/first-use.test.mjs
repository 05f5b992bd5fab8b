// Failures during the creation of a project that a real cluster does not produce on demand.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KvError } from '../../lib/errors.js';
import { FirstUse } from '../../lib/first-use.js';
import { Projects } from '../../lib/projects.js';

const HOUR = 3600000;
const missing = new KvError('AUTH', "NOPROJECT there is no project 'a'");
const uncertain = new KvError('UNKNOWN_OUTCOME', 'the connection was lost');
const failingWith = (...errors) => () => (errors.length > 0 ? Promise.reject(errors.shift()) : Promise.resolve());

test('create() repeats an uncertain request and never reports it as not done', async () => {
  const create = (...errors) => new Projects({ command: failingWith(...errors) }, HOUR).create('a');
  assert.equal(await create(uncertain), true);
  await assert.rejects(create(uncertain, new KvError('NO_LEADER', 'no leader', true)), uncertain);
});

test('requests share a creation but keep their own deadlines', async () => {
  const creations = [];
  const firstUse = new FirstUse(() => new Promise((resolve) => creations.push(resolve)), false);
  const patient = firstUse.begin(HOUR)(missing);
  await assert.rejects(firstUse.begin(20)(missing), { code: 'TIMEOUT', outcome: 'not-done' });
  assert.equal(creations.length, 1);
  creations[0]();
  assert.ok((await patient) < HOUR);
});

test('only a read from a replica is repeated more than once', async () => {
  const [atLeader, atReplica] = [false, true].map((mayLag) => new FirstUse(failingWith(uncertain), mayLag).begin(HOUR));
  await Promise.all([atLeader(missing), atReplica(missing)]);
  await assert.rejects(atLeader(missing), missing);
  assert.ok((await atReplica(missing)) > 0);
});
