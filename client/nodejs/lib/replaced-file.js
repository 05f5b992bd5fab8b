// A file that is only ever replaced as a whole, so that a crash leaves its old or its new content.
'use strict';

const { uniqueId } = require('./runtime.js');

const WRITE_SIZE = 1024 * 1024;
const ABANDONED_MS = 600000; // a younger temporary file may belong to a running process
const TEMPORARY = /^\.[\w.-]{36}\.tmp$/;

/**
 * Loads a module of Node.js where a bundler does not see it, so that the in-memory kv can be bundled for other runtimes.
 * @type {(name: string, self?: any) => any}
 */
const builtin = (name, self = module) => process.getBuiltinModule?.(name) ?? self.require(name);

/** @param {import('node:fs').BigIntStats | undefined} stats */
const stampOf = (stats) => (stats === undefined ? '' : `${stats.ino} ${stats.mtimeNs} ${stats.size}`);

class ReplacedFile {
  /** @type {typeof import('node:fs')} */
  #fs = builtin('node:fs');
  /** @type {typeof import('node:path')} */
  #path = builtin('node:path');
  #stamp = ''; // identifies the content that was last read or written

  /**
   * Creates the directory if it is missing.
   * @param {string | URL} location
   */
  constructor(location) {
    const name = this.#path.resolve(typeof location === 'string' ? location : builtin('node:url').fileURLToPath(location));
    this.#fs.mkdirSync(this.#path.dirname(name), { recursive: true });
    // A rename would replace a symbolic link instead of its target.
    /** @type {string} */
    this.name = this.#fs.lstatSync(name, { throwIfNoEntry: false })?.isSymbolicLink() ? this.#fs.realpathSync(name) : name;
  }

  #stat() {
    return this.#fs.statSync(this.name, { bigint: true, throwIfNoEntry: false });
  }

  // Returns null if the file does not exist.
  read() {
    const stats = this.#stat();
    if (stats?.isFile() === false) {
      throw new TypeError(`${this.name} is not a regular file`);
    }
    this.#stamp = stampOf(stats);
    return stats === undefined ? null : this.#fs.readFileSync(this.name);
  }

  // Removes the temporary files that crashes have left behind. This is optional, so a failure is not an error.
  removeAbandoned() {
    const { dir, base } = this.#path.parse(this.name);
    try {
      for (const name of this.#fs.readdirSync(dir)) {
        const file = this.#path.join(dir, name);
        if (name.startsWith(base) && TEMPORARY.test(name.slice(base.length)) && this.#fs.statSync(file).mtimeMs < Date.now() - ABANDONED_MS) {
          this.#fs.unlinkSync(file);
        }
      }
    } catch {
      // Another process may be removing them too, or the directory may be read-only.
    }
  }

  /**
   * Returns when the content is durable. Refuses to replace what somebody else has written since the last read, but
   * does not notice a save that happens between that check and the rename.
   * @param {Iterable<string>} pieces
   */
  replace(pieces) {
    const temporary = `${this.name}.${uniqueId()}.tmp`;
    try {
      const mode = this.#stat()?.mode;
      this.#write(temporary, pieces, mode === undefined ? 0o600 : Number(mode) & 0o777);
      const current = this.#stat();
      if (current !== undefined && stampOf(current) !== this.#stamp) {
        throw new Error('another program or kv has changed the file; call createMemoryKv() again to load it');
      }
      this.#fs.renameSync(temporary, this.name);
      this.#stamp = stampOf(this.#stat());
    } catch (error) {
      this.#fs.rmSync(temporary, { force: true });
      throw error;
    }
    this.#syncDirectory();
  }

  /** @type {(name: string, pieces: Iterable<string>, mode: number) => void} */
  #write(name, pieces, mode) {
    const descriptor = this.#fs.openSync(name, 'wx', mode);
    try {
      let text = '';
      for (const piece of pieces) {
        text += piece;
        if (text.length >= WRITE_SIZE) {
          this.#fs.writeFileSync(descriptor, text);
          text = '';
        }
      }
      this.#fs.writeFileSync(descriptor, text);
      this.#fs.fsyncSync(descriptor);
    } finally {
      this.#fs.closeSync(descriptor);
    }
  }

  // Windows and some network file systems cannot sync a directory.
  #syncDirectory() {
    if (process.platform === 'win32') {
      return;
    }
    const descriptor = this.#fs.openSync(this.#path.dirname(this.name), 'r');
    try {
      this.#fs.fsyncSync(descriptor);
    } catch (error) {
      if (!['EINVAL', 'ENOTSUP'].includes(/** @type {NodeJS.ErrnoException} */ (error).code ?? '')) {
        throw error;
      }
    } finally {
      this.#fs.closeSync(descriptor);
    }
  }
}

module.exports = { ReplacedFile };
