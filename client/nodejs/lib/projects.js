// Administration of projects, quotas and tokens. The server decides what the store's credential may do.
'use strict';

const check = require('./check.js');
const { KvError } = require('./errors.js');
const { toUsage } = require('./kv.js');
const { CALL, optionsOf } = require('./options.js');
const { PREFIX } = require('./queue-input.js');
const { now, setTimeout } = require('./runtime.js');
const { settingOptions, SETTINGS, toSettings } = require('./settings.js');
const { declareMethods, resolves, returns } = require('./signatures.js');
const { DATES, fieldsOf, rangeWords, toDays } = require('./usage.js');

const PAGE = 1000;
const RETRY_PAUSE_MS = 50;

/** @typedef {import('./index.js').CallOptions} CallOptions */

/** @param {number} bytes */
function checkQuota(bytes) {
  if (check.integer(bytes, 'a quota') < 0 || bytes > 2 ** 50) {
    throw new RangeError(`a quota must be from 0 to 2^50 bytes, not ${bytes}`);
  }
  return bytes;
}

/** @param {any[]} pairs names and values in turn */
function toTokenInfo(pairs) {
  const field = (/** @type {string} */ name) => pairs[pairs.indexOf(name) + 1];
  return {
    id: field('id'),
    readOnly: field('access') === 'READONLY',
    createdAt: field('created_ms'),
    expiresAt: Number(field('expires_ms')) || null,
  };
}

class Projects {
  static {
    declareMethods(this, {
      create: resolves('name, options?'),
      delete: resolves('name, options?'),
      list: returns('options?'),
      dueQueues: returns('options?'),
      usage: resolves('name, options?'),
      setQuota: resolves('name, bytes, options?'),
      dailyUsage: resolves('name, options?'),
      limits: resolves('name, options?'),
      setLimits: resolves('name, limits, options?'),
      addToken: resolves('name, options?'),
      listTokens: resolves('name, options?'),
      revokeToken: resolves('name, id, options?'),
    });
  }

  #store;
  #timeout;

  /**
   * @param {Pick<import('./index.js').Store, 'command'>} store
   * @param {number} timeout the store's default
   */
  constructor(store, timeout) {
    this.#store = store;
    this.#timeout = timeout;
  }

  /**
   * @param {(string | number)[]} words
   * @param {CallOptions} [options]
   */
  #run(words, options) {
    return this.#store.command(['PROJECT', ...words], optionsOf(options, CALL) ?? undefined);
  }

  /**
   * @param {string} name
   * @param {CallOptions & { quotaBytes?: number }} [options]
   */
  async create(name, options) {
    const { quotaBytes, timeout, signal } = optionsOf(options, ['quotaBytes', ...CALL]) ?? {};
    const words = ['CREATE', check.projectName(name), ...(quotaBytes === undefined ? [] : ['QUOTA', checkQuota(quotaBytes)])];
    const deadline = now() + (check.timeout(timeout) || this.#timeout);
    let uncertain;
    // The client library does not repeat administrative writes after a failover, but this one is safe to repeat.
    do {
      try {
        await this.#run(words, { timeout: Math.max(1, Math.floor(deadline - now())), signal });
        return true;
      } catch (error) {
        if (!(error instanceof KvError)) {
          throw error;
        }
        if (error.reason === 'project_exists') {
          return false;
        }
        if (error.outcome !== 'unknown') {
          throw uncertain ?? error;
        }
        uncertain = error;
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_PAUSE_MS));
    } while (now() < deadline);
    throw uncertain;
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async delete(name, options) {
    return (await this.#run(['DELETE', check.projectName(name)], options)) === 1;
  }

  /** @param {CallOptions} [options] */
  list(options) {
    return this.#scan([], options);
  }

  /**
   * A shard without a leader is skipped, so that it does not delay the jobs of other shards.
   * @param {CallOptions} [options]
   */
  async *dueQueues(options) {
    for await (const [project, keys] of this.#scan(['DUE', 'PARTIAL'], options)) {
      yield* keys.map((/** @type {string | null} */ key) => ({ project, queue: key?.slice(PREFIX.length) ?? null }));
    }
  }

  /**
   * @param {string[]} flags
   * @param {CallOptions} [options]
   */
  async *#scan(flags, options) {
    let cursor = '0';
    do {
      const [next, names] = await this.#run(['LIST', 'CURSOR', cursor, 'COUNT', PAGE, ...flags], options);
      for (const name of names) {
        check.signal(options?.signal);
        yield name;
      }
      cursor = next;
    } while (cursor !== '0');
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async usage(name, options) {
    return toUsage(await this.#run(['INFO', check.projectName(name)], options));
  }

  /**
   * @param {string} name
   * @param {number} bytes
   * @param {CallOptions} [options]
   */
  async setQuota(name, bytes, options) {
    await this.#run(['SET-QUOTA', check.projectName(name), checkQuota(bytes)], options);
  }

  /**
   * @param {string} name
   * @param {CallOptions & import('./index.js').DateRange} [options]
   */
  async dailyUsage(name, options) {
    const { from, to, ...call } = optionsOf(options, [...DATES, ...CALL]) ?? {};
    return toDays(await this.#run(['USAGE', check.projectName(name), ...rangeWords({ from, to })], call));
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async limits(name, options) {
    return toSettings(fieldsOf(await this.#run(['LIMITS', check.projectName(name)], options)));
  }

  /**
   * @param {string} name
   * @param {Partial<import('./index.js').ProjectLimits>} limits
   * @param {CallOptions} [options]
   */
  async setLimits(name, limits, options) {
    const { basic, newer } = settingOptions(optionsOf(limits, SETTINGS) ?? {});
    const words = ['SET-LIMITS', check.projectName(name), ...basic.flat()];
    const { timeout, signal } = optionsOf(options, CALL) ?? {};
    const deadline = now() + (check.timeout(timeout) || this.#timeout);
    const left = () => ({ timeout: Math.max(1, Math.floor(deadline - now())), signal });
    try {
      await this.#run([...words, ...newer.flat()], options);
    } catch (error) {
      if (newer.length === 0 || !(error instanceof KvError) || !['syntax_error', 'level_required'].includes(error.reason ?? '')) {
        throw error;
      }
      // An older cluster refuses these options even with the values that limits() reports for it.
      const current = settingOptions(await this.limits(name, left())).newer.map(String);
      if (!newer.every((option) => current.includes(String(option)))) {
        throw error;
      }
      await this.#run(words, left());
    }
  }

  /**
   * @param {string} name
   * @param {CallOptions & { readOnly?: boolean, ttl?: number }} [options]
   */
  async addToken(name, options) {
    const { readOnly = false, ttl = Infinity, ...call } = optionsOf(options, ['readOnly', 'ttl', ...CALL]) ?? {};
    const access = check.flag(readOnly, 'readOnly') ? 'READONLY' : 'READWRITE';
    const ttlMs = check.ttl(ttl);
    // A computed lifetime of 0 must not produce a permanent token.
    if (ttlMs === 0 && ttl !== Infinity) {
      throw new RangeError(`a token's ttl must be more than 0 milliseconds, not ${ttl}`);
    }
    const token = await this.#run(['TOKEN', 'ADD', check.projectName(name), access, ...(ttlMs > 0 ? ['EXPIRES', ttlMs] : [])], call);
    return { id: token.split('_')[1], token };
  }

  /**
   * @param {string} name
   * @param {CallOptions} [options]
   */
  async listTokens(name, options) {
    return (await this.#run(['TOKEN', 'LIST', check.projectName(name)], options)).map(toTokenInfo);
  }

  /**
   * @param {string} name
   * @param {string} id
   * @param {CallOptions} [options]
   */
  async revokeToken(name, id, options) {
    if (typeof id !== 'string' || !/^[0-9a-f]{16}$/.test(id)) {
      throw new TypeError('a token ID is a string of 16 hexadecimal digits, as addToken() and listTokens() return it');
    }
    return (await this.#run(['TOKEN', 'REVOKE', check.projectName(name), id], options)) === 1;
  }
}

module.exports = { Projects };
