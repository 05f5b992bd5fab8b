import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CallTable } from '../../lib/call-table.js';

test('a table of calls agrees with a Map after every sequence of six changes', () => {
  const ids = [0, 1, 2];
  for (let sequence = 0; sequence < ids.length ** 6; sequence++) {
    const table = new CallTable();
    const model = new Map();
    for (const id of [...sequence.toString(ids.length).padStart(6, '0')].map(Number)) {
      assert.equal(table.take(id), model.get(id));
      if (!model.delete(id)) {
        model.set(id, { id });
        table.add(id, model.get(id));
      }
      assert.deepEqual([table.size, table.entries(), table.values()], [model.size, [...model], [...model.values()]]);
      assert.deepEqual(ids.map((each) => table.has(each)), ids.map((each) => model.has(each)));
    }
  }
});
