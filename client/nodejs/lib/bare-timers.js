// Timers for a runtime without an event loop. The host of each open session sends a message when the next one is due.
'use strict';

/** @typedef {{ at: number, run: () => void }} Timer */

const wallClock = Date.now;
/** @type {Set<Timer>} */
const timers = new Set();
/** @type {Set<(delay: number) => void>} */
const hosts = new Set();
let requestedAt = Infinity;
let lastWall = wallClock();
let elapsed = 0;

// Unlike the wall clock, this clock never goes backward.
function now() {
  const wall = wallClock();
  elapsed += Math.max(0, wall - lastWall);
  lastWall = wall;
  return elapsed;
}

/** @param {number} at */
function requestTick(at) {
  if (at < requestedAt) {
    requestedAt = at;
    hosts.forEach((request) => request(Math.max(1, Math.ceil(at - now()))));
  }
}

/** @type {(run: () => void, ms: number) => Timer} */
function setTimeout(run, ms) {
  const timer = { at: now() + ms, run };
  timers.add(timer);
  requestTick(timer.at);
  return timer;
}

/** @param {Timer} timer */
const clearTimeout = (timer) => void timers.delete(timer);

// Runs the timers that are due, and requests the next tick.
function tick(until = now()) {
  for (const timer of [...timers].filter(({ at }) => at <= until).sort((a, b) => a.at - b.at)) {
    if (timers.delete(timer)) {
      timer.run();
    }
  }
  requestedAt = Infinity;
  requestTick([...timers].reduce((first, { at }) => Math.min(first, at), Infinity));
}

/**
 * Returns a function that removes the host. When the last one leaves, all timers run, so that nothing waits forever.
 * @param {(delay: number) => void} request
 */
function addHost(request) {
  hosts.add(request);
  tick();
  return () => {
    hosts.delete(request);
    tick(hosts.size === 0 ? Infinity : now());
  };
}

module.exports = { addHost, clearTimeout, now, setTimeout, tick };
