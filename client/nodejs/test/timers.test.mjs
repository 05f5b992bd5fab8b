// Tests of programs put fakes in the place of timers and clocks, as Jest and Vitest do: what kv does
// finishes all the same, without anybody moving the fake clock.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { seeds, SLOW } from './lib/store.mjs';

const PROGRAM = path.join(import.meta.dirname, 'lib/under-fakes.cjs');

for (const [library, from] of [['sinon', 'load'], ['sinon', 'open'], ['sinon', 'use'], ['node:test', 'load']]) {
  test(`calls finish under the fake timers of ${library} from the ${from} on`, async () => {
    const run = promisify(execFile)(process.execPath, [PROGRAM, from, seeds().join(), library], { timeout: 15000 * SLOW });
    assert.equal((await run).stdout, 'fine\n');
  });
}
