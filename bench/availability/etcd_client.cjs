// The part of the Node.js package's interface that chaos/caller.js uses, for etcd's JSON gateway. Like etcd's own
// client, it sends calls to all members in turn. Like the package, it retries a call until its deadline, and avoids a
// member that has failed until a request in the background succeeds.
'use strict';

const { lookup } = require('node:dns/promises');
const http = require('node:http');
const { json } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');

const CALL_TIMEOUT_MS = 5000;
const ATTEMPT_TIMEOUT_MS = 1000;
const RETRY_MS = 20;
const agent = new http.Agent({ keepAlive: true });

/** @param {unknown} value */
const base64 = (value) => Buffer.from(String(value)).toString('base64');

class Member {
  isAvoided = false;

  /** @param {string} url */
  constructor(url) {
    this.url = url;
  }

  /**
   * @param {string} method
   * @param {object} body
   * @returns {Promise<unknown>}
   */
  post(method, body) {
    return new Promise((resolve, reject) => {
      const options = { method: 'POST', agent, signal: AbortSignal.timeout(ATTEMPT_TIMEOUT_MS) };
      http.request(`${this.url}/v3/kv/${method}`, options, (response) => {
        json(response).then((reply) => (response.statusCode === 200 ? resolve : reject)(reply), reject);
      }).on('error', reject).end(JSON.stringify(body));
    });
  }

  /** @param {object} body */
  async avoidUntilItServes(body) {
    if (this.isAvoided) {
      return;
    }
    this.isAvoided = true;
    while (this.isAvoided) {
      await sleep(RETRY_MS);
      this.isAvoided = await this.post('put', body).then(() => false, () => true);
    }
  }
}

/** @param {{ nodes: string[] }} options */
async function connect({ nodes }) {
  const members = await Promise.all(nodes.map(async (node) => {
    const [host, port] = node.split(':');
    return new Member(`http://${(await lookup(host)).address}:${port}`);
  }));
  let turn = 0;

  /**
   * @param {string} method
   * @param {object} body
   */
  async function call(method, body) {
    const deadline = performance.now() + CALL_TIMEOUT_MS;
    while (performance.now() < deadline) {
      const working = members.filter((member) => !member.isAvoided);
      const candidates = working.length > 0 ? working : members;
      const member = candidates[turn++ % candidates.length];
      try {
        return await member.post(method, body);
      } catch {
        member.avoidUntilItServes({ key: base64('probe') });
        await sleep(RETRY_MS);
      }
    }
    throw new Error('no member served the call by its deadline');
  }

  const kv = {
    get: (/** @type {string} */ key) => call('range', { key: base64(key) }),
    set: (/** @type {string} */ key, /** @type {number} */ value) => call('put', { key: base64(key), value: base64(value) }),
  };
  return { project: () => kv, close: () => process.exit(0) };
}

module.exports = { connect };
