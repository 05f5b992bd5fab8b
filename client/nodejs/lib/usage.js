// The arguments and the reply of PROJECT USAGE.
'use strict';

const DATES = /** @type {const} */ (['from', 'to']);

/**
 * @param {any[]} pairs names and values in turn
 * @returns {Record<string, any>}
 */
function fieldsOf(pairs) {
  return Object.fromEntries(pairs.flatMap((name, i) => (i % 2 === 0 ? [[name, pairs[i + 1]]] : [])));
}

/** @param {import('./index.js').DateRange} range */
function rangeWords(range) {
  return DATES.flatMap((name) => {
    const date = range[name];
    if (date === undefined) {
      return [];
    }
    if (typeof date !== 'string' || !/^\d{4}-\d\d-\d\d$/.test(date)) {
      throw new TypeError(`${name} must be a UTC date as a string of the form YYYY-MM-DD`);
    }
    return [name, date];
  });
}

/**
 * @param {any[]} reply
 * @returns {import('./index.js').DailyUsage[]}
 */
function toDays(reply) {
  return /** @type {any[][]} */ (fieldsOf(reply).days).map(fieldsOf).map((day) => ({
    date: day.date,
    reads: day.reads,
    writes: day.writes,
    bytesReceived: day.bytes_received,
    bytesSent: day.bytes_sent,
    scriptCpuMicroseconds: day.script_cpu_us,
    refused: day.refused,
    storedBytes: day.stored_bytes,
    extraWork: day.extra_work ?? 0,
    evictedKeys: day.evicted_keys ?? 0,
  }));
}

module.exports = { DATES, fieldsOf, rangeWords, toDays };
