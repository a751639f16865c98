/**
 * Limits how many bytes are in memory for one purpose. Who needs more waits in a queue.
 *
 * G1. At most `bytesMax` are taken at any time, unless a single request is larger: it then goes alone.
 * G2. Requests are served in the order in which they came, so that a large one is not passed by small ones for ever.
 */
import { Deferred } from "./deferred.ts";

export class ByteGate {
  readonly #bytesMax: number;
  readonly #waiting: { readonly bytes: number; readonly isOpen: Deferred<void> }[] = [];
  #taken = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get takenBytes(): number {
    return this.#taken;
  }

  /** Resolves when the bytes may be used. The caller must give them back. */
  take(bytes: number): Promise<void> | undefined {
    if (this.#waiting.length === 0 && this.#hasRoomFor(bytes)) {
      this.#taken += bytes;
      return undefined;
    }
    const isOpen = new Deferred<void>();
    this.#waiting.push({ bytes, isOpen });
    return isOpen.promise;
  }

  give(bytes: number): void {
    this.#taken -= bytes;
    for (let next = this.#waiting[0]; next !== undefined && this.#hasRoomFor(next.bytes); next = this.#waiting[0]) {
      this.#waiting.shift();
      this.#taken += next.bytes;
      next.isOpen.resolve();
    }
  }

  #hasRoomFor(bytes: number): boolean {
    return this.#taken === 0 || this.#taken + bytes <= this.#bytesMax;
  }
}
