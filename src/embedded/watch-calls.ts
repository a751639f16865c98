/**
 * Watches between threads.
 * Owns    the responses that the node has queued for a caller, and those that a paused caller has not consumed yet.
 * Leaves  watchers and their history to `coordination/watch/watch-hub.ts`.
 * Source  etcd documentation, "API guarantees", section Watch (responses in order, without gaps).
 *
 * The caller always has one call in flight, and the node completes it with all queued responses.
 *
 * watch-calls/once-in-order. Each response reaches the listener once, in order, and none while the stream is paused.
 * watch-calls/backpressure. A caller that does not consume its responses applies backpressure to the node's stream:
 *     from `QUEUED_BYTES_MAX` on, events wait in the store and not in memory.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import { notify } from "../base/notify.ts";
import type { Coordination } from "../coordination/coordination.ts";
import { WatchRequest, WatchResponse } from "../coordination/messages.ts";
import type { WatchListener, WatchStream } from "../coordination/watch/watch-stream.ts";
import { numberedBody, numberedHandler } from "./call-bodies.ts";
import type { CallHandlers, PortCaller, ServedCall } from "./call-port.ts";

export const watchCallNames = ["watch", "watchRequest", "watchClose"] as const;
export type WatchCallName = (typeof watchCallNames)[number];

/** watch-calls/backpressure */
const QUEUED_BYTES_MAX = 1024 * 1024;
const ignore = (): void => undefined;

// Client side

export class WatchClient {
  readonly #port: PortCaller<WatchCallName>;
  #last = 0;

  constructor(port: PortCaller<WatchCallName>) {
    this.#port = port;
  }

  open(listener: WatchListener): WatchStream {
    return new ClientStream(this.#port, ++this.#last, listener);
  }
}

class ClientStream implements WatchStream {
  readonly #port: PortCaller<WatchCallName>;
  readonly #id: number;
  readonly #listener: WatchListener;
  /** Responses that arrived while the stream was paused, or together with the response that paused it. */
  #undelivered: ByteReader | undefined;
  #isDelivering = false;
  #isPaused = false;
  #isClosed = false;

  constructor(port: PortCaller<WatchCallName>, id: number, listener: WatchListener) {
    this.#port = port;
    this.#id = id;
    this.#listener = listener;
    this.#poll();
  }

  request(request: WatchRequest): void {
    // `#poll` handles failures
    if (!this.#isClosed) this.#send("watchRequest", WatchRequest.encode(request)).catch(ignore);
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#undelivered !== undefined && !this.#isDelivering) this.#deliver(this.#undelivered);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#undelivered = undefined;
    this.#send("watchClose").catch(ignore); // a thread that has ended has no streams
  }

  #send(name: WatchCallName, body?: Uint8Array): Promise<Uint8Array> {
    return this.#port.call(name, numberedBody(this.#id, body));
  }

  #poll(): void {
    this.#send("watch").then(
      (responses) => {
        if (!this.#isClosed) this.#deliver(new ByteReader(responses));
      },
      (error: unknown) => {
        if (this.#isClosed) return;
        this.#isClosed = true;
        // The reason why the thread ended is more informative than OUTCOME_UNKNOWN.
        const reason = hasCode(error, "OUTCOME_UNKNOWN") ? (error.cause ?? error) : error;
        notify(() => this.#listener.onFailure(reason));
      },
    );
  }

  /** watch-calls/once-in-order. The listener may pause, resume or close the stream reentrantly. */
  #deliver(responses: ByteReader): void {
    this.#undelivered = responses;
    this.#isDelivering = true;
    while (responses.remaining > 0 && !this.#isPaused && !this.#isClosed) {
      const response = WatchResponse.decode(responses.bytes());
      notify(() => this.#listener.onResponse(response));
    }
    this.#isDelivering = false;
    if (this.#isClosed || responses.remaining > 0) return;
    this.#undelivered = undefined;
    this.#poll();
  }
}

// Server side

export function watchHandlers(watches: Coordination["watches"], abandoned: AbortSignal): CallHandlers<WatchCallName> {
  const streams = new Map<number, ServerStream>();
  abandoned.addEventListener("abort", () => streams.forEach((stream) => stream.close()));
  return {
    watch: numberedHandler((id, call) => {
      let stream = streams.get(id);
      if (stream === undefined) streams.set(id, (stream = new ServerStream(watches)));
      stream.poll(call);
    }),
    watchRequest: numberedHandler((id, call, request) => {
      streams.get(id)?.request(WatchRequest.decode(request));
      call.respond(EMPTY_BYTES);
    }),
    watchClose: numberedHandler((id, call) => {
      streams.get(id)?.close();
      streams.delete(id);
      call.respond(EMPTY_BYTES);
    }),
  };
}

class ServerStream {
  readonly #stream: WatchStream;
  #queued = new ByteWriter();
  #waiting: ServedCall | undefined;
  #failure: { readonly error: unknown } | undefined;
  #isPaused = false;
  #isScheduled = false;

  constructor(watches: Coordination["watches"]) {
    this.#stream = watches.open({
      onResponse: (response) => {
        this.#queued.bytes(WatchResponse.encode(response));
        if (this.#queued.length >= QUEUED_BYTES_MAX) this.#pause();
        this.#schedule();
      },
      onFailure: (error) => {
        this.#failure = { error };
        this.#schedule();
      },
    });
  }

  request(request: WatchRequest): void {
    this.#stream.request(request);
  }

  poll(call: ServedCall): void {
    assert(this.#waiting === undefined, "a caller has one poll in flight");
    this.#waiting = call;
    this.#respond();
  }

  close(): void {
    this.#stream.close();
    this.#waiting?.respond(EMPTY_BYTES);
    this.#waiting = undefined;
  }

  /** Schedules the response for after the hub has delivered everything in this event-loop iteration. */
  #schedule(): void {
    if (this.#isScheduled || this.#waiting === undefined) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#respond();
    });
  }

  /** watch-calls/backpressure */
  #pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#stream.pause();
  }

  #respond(): void {
    const call = this.#waiting;
    if (call === undefined) return;
    if (this.#queued.length === 0) {
      if (this.#failure === undefined) return;
      this.#waiting = undefined;
      call.fail(this.#failure.error);
      return;
    }
    this.#waiting = undefined;
    call.respond(this.#queued.finish());
    this.#queued = new ByteWriter();
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#stream.resume();
  }
}
