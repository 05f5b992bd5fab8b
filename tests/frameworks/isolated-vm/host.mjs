// Connects a real isolate with the example from the manual. The working directory has the package and guest.js.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { expected, useEverything } from '../../../client/nodejs/test/lib/bare-program.mjs';
import { AsyncFunction, examplesOf } from '../../../client/nodejs/test/lib/examples.mjs';

const load = createRequire(path.resolve('guest.js'));
const { Isolate } = load('isolated-vm');
const store = await load('invoke-kv/fetch').connect({ nodes: process.argv.slice(2), timeout: 60000 });
const isolate = new Isolate({ memoryLimit: 64 });
const scope = {
  context: await isolate.createContext(),
  guestBundle: fs.readFileSync('guest.js', 'utf8'),
  require: load,
  store: { project: (name) => store.project(name, { values: 'rich' }) },
  token: '',
};
const example = examplesOf('../../../docs/sandboxes.md').find((code) => code.includes('guestBundle'));
const session = await new AsyncFunction(...Object.keys(scope), `${example}\nreturn session;`)(...Object.values(scope));
assert.equal(await scope.context.eval(`(${useEverything})(kv)`, { promise: true }), expected);
await session.close();
isolate.dispose();
await store.close();
