// A timer for giving up on a reply.
//
// After a process was frozen or its event loop was blocked, overdue timers run before the sockets are read. A timer
// that fires late therefore waits once more, so that a reply which arrived in time is not reported as a timeout.
'use strict';

const { clearTimeout, now, setTimeout } = require('./runtime.js');

const PUNCTUAL_MS = 10;
const GRACE_MAX_MS = 1000;

/**
 * Returns a function that cancels the timer.
 * @param {() => void} giveUp
 * @param {number} ms
 */
function setReplyTimer(giveUp, ms) {
  const due = now() + ms;
  let timer = setTimeout(() => {
    const late = now() - due;
    if (late > PUNCTUAL_MS) {
      timer = setTimeout(giveUp, Math.min(late, GRACE_MAX_MS));
    } else {
      giveUp();
    }
  }, ms);
  return () => clearTimeout(timer);
}

module.exports = { setReplyTimer };
