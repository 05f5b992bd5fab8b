// Unawaited calls on two keys that belong to one invocation, and a model of what they return if they run in order.
'use strict';

/** @typedef {import('../../client/nodejs/lib/index.js').Kv} Kv */
/** @typedef {{ name: string, keys: string[], number: number }} Step */
/** @typedef {Map<string, number>} Values */
/**
 * @typedef {object} Operation
 * @property {(kv: Kv, step: Step) => Promise<unknown>} run
 * @property {(values: Values, step: Step) => unknown} apply returns the expected result
 */

const STEPS = 10;
const LARGE_BYTES = 300000; // A request of this size is easily overtaken.
const LARGE_EVERY = 8; // invocations

const toNumber = (/** @type {unknown} */ value) => (value === null ? null : Number(value));
/** @type {Operation['apply']} */
const store = (values, { keys, number }) => keys.forEach((key) => values.set(key, number));
/** @type {Operation['apply']} */
const increment = (values, { keys: [key] }) => values.set(key, (values.get(key) ?? 0) + 1).get(key);

/** @type {Record<string, Operation>} */
const OPERATIONS = {
  set: { run: (kv, { keys: [key], number }) => kv.set(key, number), apply: store },
  setLarge: { run: (kv, { keys: [key], number }) => kv.set(key, String(number).padEnd(LARGE_BYTES)), apply: store },
  setMany: { run: (kv, { keys, number }) => kv.setMany(new Map(keys.map((key) => [key, number]))), apply: store },
  incr: { run: (kv, { keys: [key] }) => kv.incr(key), apply: increment },
  update: { run: (kv, { keys: [key] }) => kv.update(key, (n) => (n ?? 0) + 1), apply: increment },
  sum: {
    run: (kv, { keys: [key] }) => kv.atomic().sum(key, 1).get(key).commit().then(({ entries }) => entries.get(key)?.value),
    apply: increment,
  },
  get: { run: (kv, { keys: [key] }) => kv.get(key).then(toNumber), apply: (values, { keys: [key] }) => values.get(key) ?? null },
  getMany: {
    run: (kv, { keys }) => kv.getMany(keys).then((found) => found.map(toNumber)),
    apply: (values, { keys }) => keys.map((key) => values.get(key) ?? null),
  },
  delete: { run: (kv, { keys: [key] }) => kv.delete(key), apply: (values, { keys: [key] }) => values.delete(key) },
  deleteMany: { run: (kv, { keys }) => kv.deleteMany(keys), apply: (values, { keys }) => keys.filter((key) => values.delete(key)).length },
};

/**
 * Returns the steps of one invocation. The last two reveal the final values and delete them.
 * @param {string} prefix
 * @param {number} seed
 * @returns {Step[]}
 */
function planSteps(prefix, seed) {
  const both = [`${prefix}counter`, `${prefix}text`];
  const [counter, text] = both.map((key) => [key]);
  /** @type {[string, string[]][]} */
  const choices = [
    ['set', counter], ['incr', counter], ['update', counter], ['sum', counter], ['get', counter], ['delete', counter],
    [seed % LARGE_EVERY === 0 ? 'setLarge' : 'set', text], ['get', text], ['delete', text],
    ['setMany', both], ['getMany', both], ['deleteMany', both],
  ];
  let state = (seed % 2147483646) + 1;
  const chosen = Array.from({ length: STEPS }, () => choices[(state = (state * 48271) % 2147483647) % choices.length]);
  return [...chosen, ...choices.slice(-2)].map(([name, keys], i) => ({ name, keys, number: 100 * (i + 1) }));
}

/** @type {Operation['run']} */
const runStep = (kv, step) => OPERATIONS[step.name].run(kv, step);

class OrderModel {
  /** @type {Values} */
  #values = new Map();
  /** @type {Set<string>} */
  #uncertain = new Set(); // A write with an unknown outcome may take effect at any later time.

  /**
   * Takes the calls in the order in which they were made. Returns nothing if the result cannot be predicted.
   * @param {Step} step
   * @param {import('./checker.js').Failure} [error]
   * @returns {{ expected: unknown } | undefined}
   */
  predict(step, error) {
    if (error?.outcome === 'unknown') {
      step.keys.forEach((key) => this.#uncertain.add(key));
    }
    if (error !== undefined) {
      return undefined;
    }
    const expected = OPERATIONS[step.name].apply(this.#values, step);
    return step.keys.some((key) => this.#uncertain.has(key)) ? undefined : { expected };
  }
}

module.exports = { OrderModel, planSteps, runStep };
