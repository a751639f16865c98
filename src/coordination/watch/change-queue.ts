/** A watch as a queue of batches, for code that waits for changes with `await`: locks and elections. */
import { EtcdError } from "../etcd-error.ts";
import { type Event, EventType, type ResponseHeader, WatchCreateRequest } from "../messages.ts";
import type { WatchHub } from "./watch-hub.ts";
import type { WatchStream } from "./watch-stream.ts";

export interface ChangeBatch {
  readonly header: ResponseHeader | undefined;
  readonly events: readonly Event[];
}

/** With this many unread batches, the watch is paused. Later changes are then read from the store. */
const BATCHES_MAX = 64;

export class ChangeQueue {
  readonly #stream: WatchStream;
  readonly #signal: AbortSignal;
  readonly #onAbort = (): void => this.#fail(this.#signal.reason);
  #batches: ChangeBatch[] = [];
  #failure: { readonly error: unknown } | undefined;
  #waiting: { readonly resolve: (batch: ChangeBatch) => void; readonly reject: (error: unknown) => void } | undefined;

  /** `rangeEnd` is empty for a single key, as in etcd. The caller must call `close`. */
  constructor(
    hub: WatchHub,
    what: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array; readonly startRevision: number },
    signal: AbortSignal,
  ) {
    this.#signal = signal;
    this.#stream = hub.open({
      onResponse: (response) => {
        if (response.canceled) {
          this.#fail(new EtcdError(response.compactRevision === 0 ? "TOO_MANY_REQUESTS" : "COMPACTED"));
        }
        if (response.events.length > 0) this.#add({ header: response.header, events: response.events });
      },
      onFailure: (error) => this.#fail(error),
    });
    signal.addEventListener("abort", this.#onAbort, { once: true });
    if (signal.aborted) this.#onAbort();
    this.#stream.request({ requestUnion: { type: "createRequest", value: WatchCreateRequest.make(what) } });
  }

  /** One call at a time. Rejects with the signal's reason, COMPACTED, or the error that ended the watch. */
  next(): Promise<ChangeBatch> {
    const batch = this.#batches.shift();
    if (batch !== undefined) {
      if (this.#batches.length === 0) this.#stream.resume();
      return Promise.resolve(batch);
    }
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
    });
  }

  /** Waits for an event of this type, or until the history that would contain it is compacted. Closes the queue. */
  async waitFor(type: keyof typeof EventType): Promise<void> {
    try {
      for (;;) {
        const { events } = await this.next();
        if (events.some((event) => event.type === EventType[type])) return;
      }
    } catch (error) {
      if (!(error instanceof EtcdError) || error.code !== "COMPACTED") throw error;
    } finally {
      this.close();
    }
  }

  close(): void {
    this.#signal.removeEventListener("abort", this.#onAbort);
    this.#stream.close();
  }

  #add(batch: ChangeBatch): void {
    const waiting = this.#waiting;
    if (waiting !== undefined) {
      this.#waiting = undefined;
      waiting.resolve(batch);
      return;
    }
    this.#batches.push(batch);
    if (this.#batches.length >= BATCHES_MAX) this.#stream.pause();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.reject(this.#failure.error);
  }
}
