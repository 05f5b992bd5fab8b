// Values that JSON has no form for, with { values: 'rich' }.
import assert from 'node:assert/strict';
import { test } from 'node:test';

// What is stored, letter by letter: other versions and languages read it.
/** @type {[value: any, text: string][]} */
const STORED = [
  [new Date(0), 'rich/1 {"$date":"1970-01-01T00:00:00.000Z"}'],
  [{ at: new Date(1) }, 'rich/1 {"at":{"$date":"1970-01-01T00:00:00.001Z"}}'],
  [new Map([[{ a: 1 }, new Set(['x', 5])]]), 'rich/1 {"$map":[[{"a":1},{"$set":["x",5]}]]}'],
  [-(2n ** 70n), 'rich/1 {"$bigint":"-1180591620717411303424"}'],
  [Uint8Array.of(0, 255), 'rich/1 {"$bytes":"AP8="}'],
  [[Buffer.from('x')], 'rich/1 [{"$buffer":"eA=="}]'],
  [{ a: undefined, b: [undefined, null] }, 'rich/1 {"a":{"$undefined":true},"b":[{"$undefined":true},null]}'],
  [[NaN, Infinity, -Infinity, -0], 'rich/1 [{"$number":"NaN"},{"$number":"Infinity"},{"$number":"-Infinity"},{"$number":"-0"}]'],
  [[{ $date: 'x' }, { $$x: 1n }, { $a: 1, $b: 2 }], 'rich/1 [{"$$date":"x"},{"$$$x":{"$bigint":"1"}},{"$a":1,"$b":2}]'],
  [JSON.parse('{"__proto__":{"a":1},"n":{"$undefined":true}}'), 'rich/1 {"__proto__":{"a":1},"n":{"$$undefined":true}}'],
  [{ user: 'Ann', tags: ['a', null, true, 1.5] }, '{"user":"Ann","tags":["a",null,true,1.5]}'],
  ['rich/1 {}', '"rich/1 {}"'],
];

const cyclic = () => {
  const order = { items: [/** @type {any} */ ({})] };
  order.items[0].order = order;
  return order;
};

const nested = (depth) => {
  let value = /** @type {any} */ (1);
  for (let i = 0; i < depth; i++) {
    value = [value];
  }
  return value;
};

class Money {
  #cents = 5;
  currency = 'EUR';
  get cents() {
    return this.#cents;
  }
}

class Price extends Money {}

const hidden = new WeakMap();
class Compiled {
  get cents() {
    return hidden.get(this);
  }
}

/** @type {[value: any, reason: string][]} */
const REFUSED = [
  [undefined, 'it is undefined'],
  [() => 1, 'it is a function'],
  [{ list: [1, { run: setTimeout }] }, '.list[1].run is a function'],
  [new Map([['a', Symbol('x')]]), '[0][1] is a symbol'],
  [{ error: new Error('x') }, '.error is of type Error, whose content would be lost'],
  [{ soon: Promise.resolve(1) }, '.soon is of type Promise, whose content would be lost'],
  [new Float64Array(1), 'it is of type Float64Array, whose content would be lost'],
  [new Money(), 'it is of class Money, whose private state would be lost'],
  [{ price: new Price() }, '.price is of class Price, whose private state would be lost'],
  [new Compiled(), 'it is of class Compiled, whose private state would be lost'],
  [cyclic(), '.items[0].order is a circular reference'],
  [nested(1001), `${'[0]'.repeat(20)}... is nested more than 1000 levels deep`],
];

export function rich({ fresh }) {
  test('rich values come back as they were', async () => {
    const kv = await fresh({ values: 'rich' });
    for (const [value, text] of STORED) {
      await kv.set('key', value);
      assert.equal(await kv.getText('key'), text);
      assert.deepStrictEqual(await kv.get('key'), value);
    }
    const all = STORED.map(([value], i) => [`k${i}`, value]);
    await kv.setMany(all);
    assert.deepStrictEqual(await kv.getMany(all.map(([key]) => key)), all.map(([, value]) => value));
    const listed = [];
    for await (const [key, value] of kv.list('k', { values: true })) {
      listed[Number(key.slice(1)) || 0] = value;
    }
    assert.equal(listed.length, all.length);
    assert.ok((await kv.update('seen', (seen) => new Set([...(seen ?? []), 1]))).has(1));
    assert.deepEqual((await kv.getVersioned('seen')).value, new Set([1]));
    assert.equal(await kv.cas('seen', 0, new Map()), false);
    await kv.set('deep', nested(1000));
    assert.deepEqual(await kv.get('deep'), nested(1000));
    // Also to be counted with, since a number is JSON.
    await kv.set('n', 5);
    assert.equal(await kv.incr('n'), 6);
  });

  test('both settings read both', async () => {
    const rich = await fresh({ values: 'rich' });
    const plain = await fresh();
    const text = 'rich/1 {"at":{"$date":"1970-01-01T00:00:00.000Z"}}';
    await plain.setText('key', text);
    assert.deepEqual(await plain.get('key'), { at: new Date(0) });
    await rich.setText('key', '{"at":{"$date":"1970"}}'); // JSON of today
    assert.deepEqual(await rich.get('key'), { at: { $date: '1970' } });
    for (const broken of ['rich/1 ', 'rich/1 {', 'rich/1 {"$later":1}', 'rich/1 {"$map":[1]}', 'rich/1 {"$bigint":"x"}', 'rich/2 1']) {
      await rich.setText('key', broken);
      await assert.rejects(rich.get('key'), { code: 'NOT_JSON', keys: ['key'] }, broken);
    }
  });

  test('what rich values refuse, by key and place', async () => {
    const kv = await fresh({ values: 'rich' });
    for (const [value, reason] of REFUSED) {
      const message = `the value of "user:1" cannot be stored: ${reason}`;
      await assert.rejects(kv.set('user:1', value), { name: 'TypeError', message });
      await assert.rejects(kv.setMany([['a', 1], ['user:1', value]]), { name: 'TypeError', message });
    }
    assert.equal(await kv.has('a'), false);
  });

  test('large counters are read exactly, and large numbers stay numbers', async () => {
    for (const values of ['json', 'rich']) {
      const kv = await fresh({ values });
      await kv.setMany({ counter: Number.MAX_SAFE_INTEGER, number: 2 ** 60 });
      const sum = await kv.incr('counter', 2);
      assert.equal(await kv.get('counter'), sum);
      assert.deepEqual(await kv.getMany(['counter', 'number']), [2n ** 53n + 1n, 2 ** 60]);
    }
  });

  test('incr adds to a BigInt and keeps its expiry', async () => {
    const kv = await fresh({ values: 'rich' });
    await kv.setMany([['n', 1n, 3600000], ['text', 'x']]);
    assert.deepEqual(new Set(await Promise.all([kv.incr('n'), kv.incr('n')])), new Set([2n, 3n]));
    assert.equal(await kv.get('n'), 3n);
    assert.notEqual(await kv.ttl('n'), Infinity);
    await assert.rejects(kv.incr('text'), { code: 'REFUSED' });
  });
}
