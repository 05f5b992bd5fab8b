// Tells whether a project's requests may have taken different routes. Unawaited writes keep their order only on one
// route: a write that is retried, or that went to the previous leader, can be overtaken.
'use strict';

/** @type {Map<string, number>} */
const retries = new Map(); // by project

// The package reports retries only to OpenTelemetry.
/** @type {(name: string, options: { attributes: Record<string, string> }) => object} */
const startSpan = (_, { attributes: { 'db.namespace': project } }) => ({
  setAttribute: (/** @type {string} */ key) => key === 'invoke-kv.resend_count' && retries.set(project, (retries.get(project) ?? 0) + 1),
  setStatus() {},
  end() {},
});
Object.assign(globalThis, { [Symbol.for('opentelemetry.js.api.1')]: { trace: { getTracer: () => ({ startSpan }) } } });

class Routes {
  #seeds;
  #changes = 0;
  #disconnected = new Set();
  #leaders = new Map();

  /**
   * @param {import('../../client/nodejs/lib/index.js').Store} store
   * @param {string[]} seeds Any of them may be a leader, because the store reports only changes.
   */
  constructor(store, seeds) {
    this.#seeds = seeds;
    store.on('connect', ({ node }) => this.#change(() => this.#disconnected.delete(node)));
    store.on('disconnect', ({ node }) => this.#change(() => this.#disconnected.add(node)));
    store.on('leader', ({ shard, node }) => this.#change(() => this.#leaders.set(shard, node)));
  }

  /** @param {() => unknown} apply */
  #change(apply) {
    apply();
    this.#changes++;
  }

  /**
   * Returns a function that tells whether the project's route has been steady since this call.
   * @param {string} project
   */
  observe(project) {
    const reachesLeaders = [...this.#seeds, ...this.#leaders.values()].every((node) => node !== null && !this.#disconnected.has(node));
    const count = () => this.#changes + (retries.get(project) ?? 0);
    const before = count();
    return () => reachesLeaders && count() === before;
  }
}

module.exports = { Routes };
