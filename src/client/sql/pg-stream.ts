/** What `pg` expects of a stream that it uses in place of a `net.Socket`. */
import { Duplex } from "node:stream";

/** The message Terminate, which has no body. */
export const isTerminate = (bytes: Uint8Array): boolean => bytes.length === 5 && bytes[0] === 0x58;

export abstract class PgStream extends Duplex {
  constructor() {
    super({ allowHalfOpen: false });
  }

  /** The protocol has no half-open state. */
  override _final(done: () => void): void {
    done();
    this.destroy();
  }

  connect(): this {
    process.nextTick(() => this.emit("connect"));
    return this;
  }

  // The stream has no TCP options of its own.

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }
}
