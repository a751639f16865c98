/** The watchers that a client has on one connection, and its requests. The invariants are in `watch-hub.ts`. */

import { type Account, userAccount } from "../../base/ledger.ts";
import type { SliceMeter, Steps } from "../../base/slices.ts";
import { watchRejections } from "../etcd-error.ts";
import type { Event, WatchCreateRequest, WatchRequest, WatchResponse } from "../messages.ts";
import type { EtcdKeyRange } from "../store/mvcc.ts";
import type { LargeWatcher } from "./large-revision.ts";

export interface WatchListener {
  /** Called with each response, in order. It may pause or close the stream. */
  readonly onResponse: (response: WatchResponse) => void;
  /** The stream has ended with an error. Nothing follows. */
  readonly onFailure: (error: unknown) => void;
  /** watch/large-revision. Does the work of `onResponse` in advance, in slices. Responses may share `events`. */
  readonly prepare?: (events: readonly Event[], meter: SliceMeter) => Steps<void>;
  /** watch/pause-without-memory. Whether there is memory for a response now. Default: always. */
  readonly hasSpace?: (response: "small" | "large") => boolean;
  /** Who is charged for the watchers. Default: the node. */
  readonly account?: Account | undefined;
  /** Whether the client may read these keys. Default: all. */
  readonly mayWatch?: (keys: EtcdKeyRange) => boolean;
}

export interface WatchStream {
  /** Handles a request of the client. The response comes through `onResponse`. */
  request(request: WatchRequest): void;
  /** Stops the events until `resume`, because the client reads slowly. They wait in the store, not in memory. */
  pause(): void;
  resume(): void;
  /** Cancels the watchers for which `mayWatch` has become false. Absent in the streams of an embedded node. */
  cancelDenied?(): void;
  /** Removes all watchers. Nothing is delivered afterwards. */
  close(): void;
}

export interface Watcher extends LargeWatcher {
  readonly stream: Stream;
  readonly id: number;
  readonly progressNotify: boolean;
  /** The watcher has received something since the last progress notifications. */
  wasActive: boolean;
}

/** The part of `WatchHub` that a stream uses. */
interface StreamHub {
  readonly isPublishing: boolean;
  create(stream: Stream, request: WatchCreateRequest): void;
  cancel(stream: Stream, id: number, reason?: string): void;
  removeStream(stream: Stream): void;
  scheduleCatchUp(): void;
  isSynced(stream: Stream): boolean;
  sendProgress(stream: Stream): void;
  afterIteration(callback: () => void): void;
}

/** watch/bounded-progress. */
const FEW_WATCHERS = 64;

export class Stream implements WatchStream {
  readonly #hub: StreamHub;
  readonly listener: WatchListener;
  readonly account: Account;
  readonly watchers = new Map<number, Watcher>();
  /** The bytes of events that the stream got in the event-loop iteration `iteration` (watch/bounded-iteration). */
  iterationBytes = 0;
  iteration = 0;
  #state: "open" | "paused" | "closed" = "open";
  #nextId = 0;
  #progressRequested = false;
  #isProgressScheduled = false;

  constructor(hub: StreamHub, listener: WatchListener) {
    this.#hub = hub;
    this.listener = listener;
    this.account = listener.account ?? userAccount("(node)");
  }

  get paused(): boolean {
    return this.#state !== "open";
  }

  request(request: WatchRequest): void {
    if (this.#state === "closed") return;
    const { requestUnion } = request;
    switch (requestUnion?.type) {
      case "createRequest":
        this.#hub.create(this, requestUnion.value);
        return;
      case "cancelRequest":
        this.#hub.cancel(this, requestUnion.value.watchId);
        return;
      case "progressRequest":
        this.#progressRequested = true;
        this.respondProgress();
        return;
      case undefined:
        return; // a request of a later protocol version, which etcd ignores too
    }
  }

  pause(): void {
    if (this.#state === "open") this.#state = "paused";
  }

  resume(): void {
    if (this.#state !== "paused") return;
    this.#state = "open";
    this.respondProgress();
    this.#hub.scheduleCatchUp();
  }

  cancelDenied(): void {
    for (const { id, keys } of [...this.watchers.values()]) {
      if (this.listener.mayWatch?.(keys) === false) this.#hub.cancel(this, id, watchRejections.denied);
    }
  }

  close(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#hub.removeStream(this);
  }

  /** Responses to requests are also sent while the stream is paused, because they are small and the client waits. */
  send(response: WatchResponse): void {
    if (this.#state !== "closed") this.listener.onResponse(response);
  }

  /** Responds to a progress request when that is possible (watch/safe-progress). */
  respondProgress(): void {
    if (!this.#progressRequested || this.#isProgressScheduled) return;
    // watch/safe-progress: a listener may request it before the other watchers have got the same revision.
    if (this.watchers.size <= FEW_WATCHERS && !this.#hub.isPublishing) return this.#sendProgressIfSynced();
    this.#isProgressScheduled = true; // watch/bounded-progress
    this.#hub.afterIteration(() => {
      this.#isProgressScheduled = false;
      this.#sendProgressIfSynced();
    });
  }

  #sendProgressIfSynced(): void {
    if (!this.#progressRequested || this.#state !== "open" || !this.#hub.isSynced(this)) return;
    this.#progressRequested = false;
    this.#hub.sendProgress(this);
  }

  /** The next id that no watcher of the stream has. */
  freeId(): number {
    while (this.watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }
}
