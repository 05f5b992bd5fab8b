// The platform's control plane: it creates projects, invokes their functions, and revokes, suspends and deletes.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { InvocationCheck } = require('./checker.js');
const { Tenant } = require('./tenant.js');

const QUOTA_BYTES = 150000;
const LIMITS = new Map(Object.entries({
  rate: { requestsPerSecond: 5 },
  connections: { maxConnections: 1 }, // which the hosts' shared connections must not use up
  costly: { scriptTimeMs: 100, maxWork: 1000000 },
}));
const TIMEOUTS_MS = [2000, 30000, 30000, 30000];
const RETRY_PAUSE_MS = 200;

/**
 * Repeats an administrative call until it succeeds.
 * @template Result
 * @param {() => Promise<Result>} call
 * @returns {Promise<{ result: Result, isCertain: boolean }>} If it is not certain, an earlier attempt may still arrive.
 */
async function insist(call) {
  for (let isCertain = true; ; await sleep(RETRY_PAUSE_MS)) {
    try {
      return { result: await call(), isCertain };
    } catch (/** @type {any} */ error) {
      if (!error.retryable && error.outcome !== 'unknown') {
        throw error;
      }
      isCertain &&= error.outcome !== 'unknown';
    }
  }
}

/**
 * @typedef {object} Parts
 * @property {import('../../client/nodejs/lib/index.js').Store['projects']} projects
 * @property {import('./host-process.js').HostProcess[]} hosts
 * @property {import('./checker.js').Checker} checker
 * @property {<Item>(items: Item[]) => Item} pick
 * @property {(request: import('./host-process.js').Request, calls: import('./checker.js').Call[]) => void} record
 */

class Platform {
  #parts;
  #lastId = 0;
  /** @type {Tenant[]} */
  tenants = []; // the newest generation of each name

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * Runs a function and checks its calls. Returns whether one failed for a valid reason.
   * @param {Tenant} tenant
   * @param {string} name
   */
  async invoke(tenant, name, token = tenant.tokens[0], host = this.#parts.pick(this.#parts.hosts)) {
    const { checker, pick, record } = this.#parts;
    const id = ++this.#lastId;
    const used = tenant.usesCredential ? pick([token, undefined, undefined, undefined]) : token;
    const check = new InvocationCheck(checker, tenant, used, id);
    // Session reads may miss a recent change, so only projects that never change use them.
    const maySeePast = name === 'read' && tenant.usesCredential;
    // A store shares equal handles until they are collected, so most invocations force a new one with their own timeout.
    const timeout = pick(TIMEOUTS_MS) + (id % 4 === 0 ? 0 : id % 1000);
    /** @type {import('./host-process.js').Request} */
    const request = {
      id, name, project: tenant.name, owner: tenant.owner,
      receipts: name === 'audit' ? [...tenant.unpaid.keys()] : [],
      access: { token: used?.token, create: used === undefined, timeout, consistency: maySeePast ? 'session' : 'linearizable' },
    };
    const calls = await host.run(request);
    record(request, calls);
    return check.judge(calls) && calls.some(({ error }) => error !== undefined);
  }

  /** @type {(tenant: Tenant, name: string) => Promise<void>} */
  async invokeUntilDone(tenant, name) {
    while (await this.invoke(tenant, name)) {
      await sleep(RETRY_PAUSE_MS);
    }
  }

  /** @param {Tenant} tenant */
  async create(tenant) {
    const { projects } = this.#parts;
    if (tenant.usesCredential) {
      // The first calls create the project. The token comes last, because it needs the project.
      await Promise.all([this.invoke(tenant, 'order'), this.invokeUntilDone(tenant, 'seed')]);
      await this.#addToken(tenant);
    } else {
      await insist(() => projects.create(tenant.name, tenant.kind === 'quota' ? { quotaBytes: QUOTA_BYTES } : {}));
      await this.#addToken(tenant);
      await this.invokeUntilDone(tenant, 'seed');
    }
    const limits = LIMITS.get(tenant.kind);
    if (limits !== undefined) {
      await insist(() => projects.setLimits(tenant.name, limits));
    }
    this.tenants[tenant.index] = tenant;
  }

  /** @param {Tenant} tenant */
  async #addToken(tenant) {
    const { result } = await insist(() => this.#parts.projects.addToken(tenant.name));
    tenant.tokens.unshift({ ...result, state: 'valid' });
  }

  /**
   * Runs a function three times in each host at once, so that its invocations take turns.
   * @type {(tenant: Tenant, name: string) => Promise<unknown[]>}
   */
  stampede(tenant, name) {
    return Promise.all(this.#parts.hosts.flatMap((host) => [host, host, host]).map((host) => this.invoke(tenant, name, undefined, host)));
  }

  /**
   * Ends only when all invocations of a stampede have written under the lock, so a lock that stays stuck fails the run.
   * @param {Tenant} tenant
   */
  async auditLock(tenant) {
    const { results } = tenant.counters.locked;
    for (;; await sleep(RETRY_PAUSE_MS)) {
      const before = results.size;
      const { length } = await this.stampede(tenant, 'handover');
      if (results.size - before === length || this.#parts.checker.violations > 0) {
        return;
      }
    }
  }

  /** @type {(tenant: Tenant, token?: import('./tenant.js').Token) => Promise<unknown>} */
  #invokeEverywhere(tenant, token) {
    return Promise.all(this.#parts.hosts.flatMap((host) => ['write', 'pay'].map((name) => this.invoke(tenant, name, token, host))));
  }

  /**
   * Makes a change while the tenant's functions are running.
   * @param {Tenant} tenant
   * @param {'revoke' | 'suspend' | 'reuse'} change
   */
  async change(tenant, change) {
    tenant.isChanging = true;
    const [, , isCertain] = await Promise.all([this.invoke(tenant, 'watch'), this.#invokeEverywhere(tenant), this[change](tenant)]);
    tenant.isChanging = !isCertain;
    this.#parts.checker.count(isCertain ? change : 'uncertain change');
  }

  /** @param {Tenant} tenant */
  async revoke(tenant) {
    const [old] = tenant.tokens;
    await this.#addToken(tenant);
    old.state = 'unknown';
    await insist(() => this.#parts.projects.revokeToken(tenant.name, old.id));
    old.state = 'revoked';
    await Promise.all([this.#invokeEverywhere(tenant, old), this.#invokeEverywhere(tenant)]);
    return true;
  }

  /** @param {Tenant} tenant */
  async suspend(tenant) {
    let isCertain = true;
    for (const state of /** @type {const} */ (['suspended', 'active'])) {
      tenant.period = { state: 'unknown' };
      const outcome = await insist(() => this.#parts.projects.setLimits(tenant.name, { state }));
      isCertain &&= outcome.isCertain;
      tenant.period = { state: isCertain ? state : 'unknown' };
      await this.#invokeEverywhere(tenant);
    }
    return isCertain;
  }

  /** @param {Tenant} tenant */
  async reuse(tenant) {
    tenant.tokens[0].state = 'unknown';
    const { isCertain } = await insist(() => this.#parts.projects.delete(tenant.name));
    tenant.tokens[0].state = 'revoked';
    if (isCertain) {
      const successor = new Tenant(tenant.index, tenant.kind, tenant.generation + 1);
      await this.create(successor);
      await Promise.all([tenant, successor].flatMap((each) => [this.invoke(each, 'watch'), this.#invokeEverywhere(each)]));
    }
    return isCertain;
  }
}

module.exports = { Platform };
