/**
 * Pull-based streams between threads: the caller requests each item with a call.
 * Owns    the streams that a caller has open.
 * Source  Reactive Streams 1.0, rule 1.1 (nothing is sent that was not requested).
 *
 * stream-calls/on-demand. The node produces the next item on request. So one item is in memory, however slow the caller
 *     is.
 * stream-calls/abandoned-is-closed. A stream that the caller abandons early is closed on the node.
 */
import { assert } from "../base/assert.ts";
import { ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import type { MessageCodec } from "../base/codec.ts";
import type { Coordination } from "../coordination/coordination.ts";
import * as m from "../coordination/messages.ts";
import type { CallOptions } from "../group/handle.ts";
import { numberedBody, numberedHandler } from "./call-bodies.ts";
import type { CallHandler, CallHandlers, PortCaller, ServedCall } from "./call-port.ts";
import { toEtcdError } from "./etcd-calls.ts";
import type { CoordinationServices } from "./services.ts";

/** The first call of a stream opens it and requests its first item. */
export const streamCallNames = ["observe", "snapshot", "readFile", "readInode", "next", "closeStream"] as const;
export type StreamCallName = (typeof streamCallNames)[number];

// Client side

export class StreamClient {
  readonly #port: PortCaller<StreamCallName>;
  #last = 0;

  constructor(port: PortCaller<StreamCallName>) {
    this.#port = port;
  }

  observe: CoordinationServices["elections"]["observe"] = (request, options) =>
    decoded(m.LeaderResponse, this.items("observe", m.LeaderRequest.encode(request), options));

  snapshot: CoordinationServices["maintenance"]["snapshot"] = (options) =>
    decoded(m.SnapshotResponse, this.items("snapshot", EMPTY_BYTES, options));

  /** Fails with the errors of the node. */
  async *items(
    open: Exclude<StreamCallName, "next" | "closeStream">,
    request: Uint8Array,
    options: CallOptions | undefined,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const stream = ++this.#last;
    const id = numberedBody(stream);
    let isOpen = true;
    try {
      for (let first = true; ; first = false) {
        const response = first
          ? await this.#port.call(open, numberedBody(stream, request), options)
          : await this.#port.call("next", id, options);
        isOpen = response.length > 0;
        if (!isOpen) return;
        yield response.subarray(1);
      }
    } catch (error) {
      isOpen = false;
      throw error;
    } finally {
      // stream-calls/abandoned-is-closed; a thread that has ended has no streams
      if (isOpen) this.#port.call("closeStream", id).catch(() => undefined);
    }
  }
}

async function* decoded<T>(
  codec: Pick<MessageCodec<T>, "decode">,
  items: AsyncIterable<Uint8Array>,
): AsyncGenerator<T, void, undefined> {
  try {
    for await (const item of items) yield codec.decode(item);
  } catch (error) {
    throw toEtcdError(error);
  }
}

// Server side

interface ServerStream {
  readonly items: AsyncIterator<Uint8Array>;
  readonly abort: AbortController;
}

export function streamHandlers(
  { elections, maintenance }: Pick<Coordination, "elections" | "maintenance">,
  reads: Readonly<
    Record<"readFile" | "readInode", (request: Uint8Array, options: CallOptions) => AsyncIterable<Uint8Array>>
  >,
  abandoned: AbortSignal,
): CallHandlers<StreamCallName> {
  const streams = new Map<number, ServerStream>();
  const close = (id: number): void => {
    const stream = streams.get(id);
    streams.delete(id);
    stream?.abort.abort();
    stream?.items.return?.().catch(() => undefined); // stream-calls/abandoned-is-closed; the result is ignored
  };
  abandoned.addEventListener("abort", () => [...streams.keys()].forEach(close));

  const sendNext = async (id: number, { items, abort }: ServerStream, call: ServedCall): Promise<void> => {
    const stop = (): void => abort.abort();
    const signal = call.options?.signal;
    if (signal?.aborted === true) stop();
    signal?.addEventListener("abort", stop, { once: true });
    try {
      const next = await items.next();
      if (next.done === true) streams.delete(id);
      call.respond(next.done === true ? EMPTY_BYTES : next.value);
    } catch (error) {
      streams.delete(id);
      call.fail(error);
    }
  };

  const open = (begin: (request: Uint8Array, options: CallOptions) => AsyncIterable<Uint8Array>): CallHandler =>
    numberedHandler((id, call, request) => {
      const abort = new AbortController();
      const items = begin(request, { ...call.options, signal: abort.signal });
      const stream = { items: items[Symbol.asyncIterator](), abort };
      streams.set(id, stream);
      void sendNext(id, stream, call);
    });

  return {
    observe: open((request, options) =>
      encoded(m.LeaderResponse, elections.observe(m.LeaderRequest.decode(request), options)),
    ),
    snapshot: open((_, options) => encoded(m.SnapshotResponse, maintenance.snapshot(options))),
    readFile: open((request, options) => encoded(identityCodec, reads.readFile(request, options))),
    readInode: open((request, options) => encoded(identityCodec, reads.readInode(request, options))),
    next: numberedHandler((id, call) => {
      const stream = streams.get(id);
      assert(stream !== undefined, "a caller requests no item after the end of its stream");
      void sendNext(id, stream, call);
    }),
    closeStream: numberedHandler((id, call) => {
      close(id);
      call.respond(EMPTY_BYTES);
    }),
  };
}

const identityCodec: Pick<MessageCodec<Uint8Array>, "encode"> = { encode: (bytes) => bytes };

/** Prefixes each item with one byte, so that no item is empty: an empty response marks the end. */
async function* encoded<T>(
  items: Pick<MessageCodec<T>, "encode">,
  source: AsyncIterable<T>,
): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const item of source) {
    const bytes = items.encode(item);
    yield new ByteWriter(1 + bytes.length).u8(1).raw(bytes).finish();
  }
}
