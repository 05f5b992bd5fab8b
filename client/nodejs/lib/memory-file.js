// Keeps the rows of an in-memory kv in a file between runs.
'use strict';

const { errorFor } = require('./errors.js');
const { INTERNAL_PREFIX } = require('./internal-keys.js');
const { exportRows, parseExport } = require('./memory-export.js');
const { ReplacedFile } = require('./replaced-file.js');

/** @typedef {import('./memory-rows.js').Rows} Rows */

class MemoryFile {
  #file;
  #advanced;
  /** @type {Record<string, any>} */
  #metadata = {};
  #saved = 0;
  #changes = 0; // counts those that the file has to record

  /**
   * @param {string | URL} location
   * @param {() => number} advanced returns the sum of all advance() calls, which does not carry over to the next run
   */
  constructor(location, advanced) {
    this.#file = new ReplacedFile(location);
    this.#advanced = advanced;
  }

  /**
   * Fills empty rows from the file. A missing file is created now, so that a wrong path is reported before any write.
   * @param {Rows} rows
   */
  load(rows) {
    const content = this.#file.read();
    if (content === null) {
      rows.begin();
      this.#write(rows);
      return;
    }
    const { metadata, entries } = parseExport(content, this.#file.name);
    this.#file.removeAbandoned();
    this.#metadata = metadata;
    rows.index = Math.max(rows.index, metadata.last_version ?? 0);
    rows.begin();
    const savedAt = Math.min(metadata.saved_at_ms ?? Infinity, rows.now);
    for (const [key, { value, ttlMs }] of entries) {
      if (ttlMs === 0 || savedAt + ttlMs > rows.now) {
        rows.restore(key, value, ttlMs === 0 ? 0 : savedAt + ttlMs);
      }
    }
  }

  /**
   * The file already implies that a key expires, so a kv that only reads never writes it.
   * @type {(kind: string, key: string) => void}
   */
  noteChange(kind, key) {
    this.#changes += kind === 'expired' || key.startsWith(INTERNAL_PREFIX) ? 0 : 1;
  }

  get hasUnsavedChanges() {
    return this.#saved !== this.#changes;
  }

  /**
   * Writes the file unless it is up to date. After a failure, the next call tries again.
   * @param {Rows} rows
   */
  save(rows) {
    if (!this.hasUnsavedChanges) {
      return;
    }
    try {
      this.#write(rows);
    } catch (cause) {
      const message = `a change is in memory, but could not be saved to ${this.#file.name}: ${/** @type {Error} */ (cause).message}`;
      throw Object.assign(errorFor('UNKNOWN_OUTCOME', message), { cause });
    }
  }

  /** @param {Rows} rows */
  #write(rows) {
    this.#file.replace(exportRows(rows, { ...this.#metadata, saved_at_ms: rows.now - this.#advanced(), last_version: rows.index }));
    this.#saved = this.#changes;
  }
}

module.exports = { MemoryFile };
