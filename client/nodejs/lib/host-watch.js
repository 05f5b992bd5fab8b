// Forwards the events of one watch to a guest. The next batch is sent only after the guest has acknowledged the last
// one, so a guest that does not read gets a gap instead of filling the host's memory.
'use strict';

const BACKLOG_MAX = 4 * 1024 * 1024; // bytes of events
const ENVELOPE_BYTES = 100;

class ForwardedWatch {
  #id;
  #watch;
  #send;
  #backlogMax;
  /** @type {string[]} */
  #backlog = [];
  #bytes = 0;
  #awaitsAck = false;

  /**
   * @param {number} id
   * @param {AsyncIterable<{ index: number }> & { close: () => void }} watch
   * @param {(text: string) => void} send
   * @param {number} maxMessageBytes
   */
  constructor(id, watch, send, maxMessageBytes) {
    this.#id = id;
    this.#watch = watch;
    this.#send = send;
    this.#backlogMax = Math.min(BACKLOG_MAX, maxMessageBytes - ENVELOPE_BYTES);
  }

  // Resolves when the watch is closed, and rejects with the error that ended it otherwise.
  async run() {
    try {
      for await (const event of this.#watch) {
        const text = JSON.stringify(event);
        this.#backlog.push(text);
        this.#bytes += Buffer.byteLength(text) + 1;
        if (this.#bytes > this.#backlogMax) {
          this.#backlog = [JSON.stringify({ type: 'gap', index: event.index })];
          this.#bytes = this.#backlog[0].length;
        }
        if (!this.#awaitsAck) {
          this.flush();
        }
      }
    } catch (error) {
      this.flush();
      throw error;
    }
  }

  flush() {
    const events = this.#backlog.splice(0);
    this.#bytes = 0;
    this.#awaitsAck = events.length > 0;
    if (this.#awaitsAck) {
      this.#send(`{"type":"events","id":${this.#id},"events":[${events.join()}]}`);
    }
  }

  close() {
    this.#watch.close();
  }
}

module.exports = { ForwardedWatch };
