// kv.update(): reads a value, changes it, and writes it with compare-and-set until no other write interferes.
//
// If n callers retried at once, they would need about n * n / 2 attempts. After a conflict, the callers of one store
// therefore take turns on that key. In a sandbox, the caller whose turn it is then waits for a turn from the host.
'use strict';

const { abortable } = require('./abort.js');
const { errorOf } = require('./errors.js');
const { clearTimeout, now, setTimeout } = require('./runtime.js');
const { hasQueue, PATIENCE_MS, queueId, Turn } = require('./turns.js');

/** @typedef {{ signal?: AbortSignal, timeout: number }} Limits */

/**
 * @typedef {object} Target
 * @property {{ turns?: import('./guest-turns.js').GuestTurns }} link the transport, which all handles of a store share
 * @property {string} project
 * @property {string} key
 * @property {import('./update-order.js').UpdatePlace} place among the calls of the kv
 * @property {(limits: Limits) => Promise<unknown>} read
 * @property {(reply: unknown) => { value: unknown, version: number } | null} decode gives each function its own value
 * @property {(version: number, value: unknown, limits: Limits) => Promise<boolean>} write
 */

/**
 * Resolves to false if the deadline comes before the turn.
 * @param {{ granted: Promise<void> }} turn
 * @param {Limits} limits
 * @returns {Promise<boolean>}
 */
function waitFor({ granted }, { signal, timeout }) {
  /** @type {NodeJS.Timeout | undefined} */
  let timer;
  return abortable(new Promise((resolve) => {
    timer = setTimeout(() => resolve(false), timeout);
    void granted.then(() => resolve(true));
  }), signal).finally(() => clearTimeout(timer));
}

/**
 * Resolves to the value that was written.
 * @param {Target} target
 * @param {(value: unknown) => unknown} change
 * @param {Limits} limits
 */
async function update({ link, project, key, place, read, decode, write }, change, { signal, timeout }) {
  const id = queueId(project, key);
  const deadline = now() + timeout;
  const left = () => ({ signal, timeout: Math.max(1, deadline - now()) });
  let slowest = 0;
  const isInTime = place.granted === undefined || (await waitFor({ granted: place.granted }, left()));
  for (let isRetry = false; isInTime; isRetry = true) {
    const turn = isRetry || hasQueue(link, id) ? new Turn(link, id) : undefined;
    /** @type {{ granted: Promise<void>, end: () => void } | undefined} */
    let hostTurn;
    const endTurn = () => {
      hostTurn?.end();
      turn?.end();
    };
    // A write that starts just before the deadline would end with an unknown outcome.
    const hasTime = () => deadline - now() > 2 * Math.max(slowest, place.queue.writeMs, turn?.queue.writeMs ?? 0);
    let patience;
    try {
      if ((turn !== undefined && !(await waitFor(turn, left()))) || ((turn ?? place.granted) !== undefined && !hasTime())) {
        break;
      }
      hostTurn = turn && link.turns?.request(key);
      if (hostTurn !== undefined && !((await waitFor(hostTurn, left())) && hasTime())) {
        break;
      }
      const old = decode(await place.read(() => read(left())));
      patience = turn && setTimeout(endTurn, PATIENCE_MS);
      const value = await abortable(place.runFunction(() => change(old === null ? null : old.value)), signal);
      clearTimeout(patience);
      if (!hasTime()) {
        break;
      }
      const began = now();
      place.beginWrite();
      const isStored = await write(old?.version ?? 0, value, left());
      slowest = Math.max(slowest, now() - began);
      for (const queue of turn === undefined ? [place.queue] : [place.queue, turn.queue]) {
        // An average, so that one write during a failover does not make all waiting callers give up.
        queue.writeMs += (now() - began - queue.writeMs) / 8;
      }
      if (isStored) {
        return value;
      }
    } finally {
      clearTimeout(patience);
      endTurn();
    }
  }
  throw errorOf(10, `update() timed out because of concurrent writes or a slow function, on the key ${JSON.stringify(key)}`);
}

module.exports = { update, waitFor };
