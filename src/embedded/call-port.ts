/**
 * RPC between two threads over a message port, or two processes over `socket-port.ts`.
 * A request is a name and bytes; a response is bytes or an error.
 * Owns    the matching of responses to calls, and their batching.
 * Leaves  the payloads to `node-calls.ts` and its neighbours, the threads to `node-thread.ts`.
 * Source  Birrell & Nelson 1984, section 3 (a call and its response carry the same number).
 *
 * A message between threads costs tens of microseconds however small it is. So all frames of one event-loop iteration
 * are sent as one buffer, which is transferred to the other thread and not copied.
 *
 * call-port/settles-once. Each call settles once: with its response, with the other side's error, or with the reason
 *     why the port was closed.
 * call-port/in-order. Calls begin on the other side in the order in which they were made.
 * call-port/yields. However many calls arrive together, the serving thread yields to its timers and sockets every few
 *     milliseconds.
 * call-port/bounded-retention. Received bytes retain at most twice their own size in memory.
 *
 * The reason for call-port/yields: an application that starts 100,000 concurrent puts sends them in a few batches. If
 * the node began all of them in one event-loop iteration, it would send no heartbeats for a second, and the other nodes
 * would elect a new leader.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { CallOptions } from "../group/handle.ts";
import { decodeError, encodeError } from "./error-wire.ts";

/** A `MessagePort`, a `Worker`, or the `parentPort` of one. */
export interface Port {
  postMessage(batch: Uint8Array, transferList: ArrayBuffer[]): void;
  on(event: "message", listener: (batch: Uint8Array) => void): unknown;
}

/** A batch is flushed at this size, even before the event-loop iteration ends. */
const BATCH_BYTES = 256 * 1024;
/** call-port/yields */
const SLICE_MS = 4;
/** The clock is read once per this many calls. A call takes about ten microseconds. */
const SLICE_CALLS = 32;

const ABORT = 0xff;
const IS_ABORTED = 1;
const HAS_SIGNAL = 2;
const HAS_TIMEOUT = 4;
const IS_URGENT = 8;
const SUCCEEDED = 0;
const FAILED = 1;

/** Batches the frames that this thread sends in one event-loop iteration. */
class SendBuffer {
  readonly #port: Port;
  readonly #flushLater = (): void => this.flush();
  #batch: ByteWriter | undefined;
  /** A little more than the last batch needed. */
  #capacity = 1024;

  constructor(port: Port) {
    this.#port = port;
  }

  /** Write one whole frame, then call `written`. */
  get batch(): ByteWriter {
    if (this.#batch !== undefined) return this.#batch;
    // The flush runs after the microtasks, in which callers woken by a batch of responses make their next calls.
    process.nextTick(this.#flushLater);
    return (this.#batch = new ByteWriter(this.#capacity));
  }

  written(): void {
    if ((this.#batch?.length ?? 0) >= BATCH_BYTES) this.flush();
  }

  flush(): void {
    if (this.#batch === undefined) return;
    const bytes = this.#batch.finish();
    this.#batch = undefined;
    this.#capacity = Math.min(BATCH_BYTES, bytes.length + 256);
    // A `ByteWriter` has its own memory, and not shared memory
    this.#port.postMessage(bytes, [bytes.buffer as ArrayBuffer]);
  }
}

/** call-port/bounded-retention */
function ownBytes(bytes: Uint8Array): Uint8Array {
  return bytes.byteLength * 2 < bytes.buffer.byteLength ? bytes.slice() : bytes;
}

interface PendingCall {
  readonly resolve: (response: Uint8Array) => void;
  readonly reject: (error: unknown) => void;
  readonly stopListening: (() => void) | undefined;
}

/** The part of the client that a module needs for its subset of the calls. */
export interface PortCaller<Name extends string> {
  /** Fails with the other side's error, or with the reason passed to `close`. `body` may be reused afterwards. */
  call(name: Name, body: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
}

/** The client side. */
export class CallClient<Name extends string> implements PortCaller<Name> {
  readonly #names: readonly Name[];
  readonly #sendBuffer: SendBuffer;
  readonly #pending = new Map<number, PendingCall>();
  #last = 0;
  #closed: { readonly reason: unknown } | undefined;

  /** `names` is the same list on both sides. */
  constructor(port: Port, names: readonly Name[]) {
    assert(names.length < ABORT, "a name is one byte on the port");
    this.#names = names;
    this.#sendBuffer = new SendBuffer(port);
    port.on("message", (batch) => this.#receive(batch));
  }

  call(name: Name, body: Uint8Array, options?: CallOptions): Promise<Uint8Array> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed.reason);
    const id = ++this.#last;
    const { batch } = this.#sendBuffer;
    batch.varint(id).u8(this.#names.indexOf(name));
    const signal = options === undefined ? undefined : writeOptions(batch, options);
    if (options === undefined) batch.u8(0);
    batch.bytes(body);
    this.#sendBuffer.written();
    const stopListening = signal === undefined ? undefined : this.#listen(id, signal);
    return new Promise((resolve, reject) => this.#pending.set(id, { resolve, reject, stopListening }));
  }

  /** call-port/settles-once: fails all open calls, and all later ones, with the reason. */
  close(open: unknown, later: unknown): void {
    if (this.#closed !== undefined) return;
    this.#closed = { reason: later };
    const pending = [...this.#pending.values()];
    this.#pending.clear();
    for (const { reject, stopListening } of pending) {
      stopListening?.();
      reject(open);
    }
  }

  #listen(id: number, signal: AbortSignal): () => void {
    const abort = (): void => {
      if (this.#closed !== undefined) return;
      this.#sendBuffer.batch.varint(id).u8(ABORT);
      this.#sendBuffer.written();
    };
    signal.addEventListener("abort", abort, { once: true });
    return () => signal.removeEventListener("abort", abort);
  }

  #receive(batch: Uint8Array): void {
    const input = new ByteReader(batch);
    while (input.remaining > 0) {
      const id = input.varint();
      const hasFailed = input.u8() === FAILED;
      const body = ownBytes(input.bytes());
      const call = this.#pending.get(id);
      if (call === undefined) continue; // the port was closed meanwhile
      this.#pending.delete(id);
      call.stopListening?.();
      if (hasFailed) call.reject(decodeError(body));
      else call.resolve(body);
    }
  }
}

/** Returns the signal if the other side must be notified when it aborts. */
function writeOptions(out: ByteWriter, { signal, timeoutMs, urgent }: CallOptions): AbortSignal | undefined {
  const isAborted = signal?.aborted === true;
  out.u8(
    (signal === undefined ? 0 : HAS_SIGNAL) +
      (isAborted ? IS_ABORTED : 0) +
      (timeoutMs === undefined ? 0 : HAS_TIMEOUT) +
      (urgent === true ? IS_URGENT : 0),
  );
  if (timeoutMs !== undefined) out.f64(timeoutMs);
  return isAborted ? undefined : signal;
}

/** One call on the server side. The handler responds to it or fails it, exactly once. */
export interface ServedCall {
  /** undefined: the caller gave none. */
  readonly options: CallOptions | undefined;
  readonly respond: (body: Uint8Array) => void;
  readonly fail: (error: unknown) => void;
}

/** The handler may retain `body`. An exception is a bug, and ends the thread. */
export type CallHandler = (body: Uint8Array, call: ServedCall) => void;
export type CallHandlers<Name extends string> = Readonly<Record<Name, CallHandler>>;

/** The server side. */
export class CallServer<Name extends string> {
  readonly #names: readonly Name[];
  readonly #handlers: Partial<CallHandlers<Name>>;
  readonly #sendBuffer: SendBuffer;
  readonly #signals = new Map<number, AbortController>();
  readonly #batches: ByteReader[] = [];
  #isServing = false;

  /** Handlers may be added later, before they are called. */
  constructor(port: Port, names: readonly Name[], handlers: Partial<CallHandlers<Name>>) {
    this.#names = names;
    this.#handlers = handlers;
    this.#sendBuffer = new SendBuffer(port);
    port.on("message", (batch) => {
      this.#batches.push(new ByteReader(batch));
      if (!this.#isServing) this.#serve();
    });
  }

  /** The caller is gone. Calls that have not begun are dropped, and those with a signal are aborted. */
  abandon(): void {
    this.#batches.length = 0;
    for (const abort of this.#signals.values()) abort.abort();
  }

  /** call-port/in-order, call-port/yields */
  #serve(): void {
    const endMs = performance.now() + SLICE_MS;
    for (let calls = 1; ; calls++) {
      const [batch] = this.#batches;
      this.#isServing = batch !== undefined;
      if (batch === undefined) return;
      if (batch.remaining === 0) this.#batches.shift();
      else if (calls % SLICE_CALLS !== 0 || performance.now() < endMs) this.#begin(batch);
      else break;
    }
    setImmediate(() => this.#serve());
  }

  #begin(input: ByteReader): void {
    const id = input.varint();
    const number = input.u8();
    if (number === ABORT) {
      this.#signals.get(id)?.abort();
      return;
    }
    const name = this.#names[number];
    const handler = name === undefined ? undefined : this.#handlers[name];
    assert(handler !== undefined, "both sides know the call", { number, name });
    const options = this.#readOptions(id, input);
    handler(ownBytes(input.bytes()), {
      options,
      respond: (body) => this.#end(id, SUCCEEDED, body),
      fail: (error) => this.#end(id, FAILED, encodeError(error)),
    });
  }

  #readOptions(id: number, input: ByteReader): CallOptions | undefined {
    const flags = input.u8();
    if (flags === 0) return undefined;
    const options: { signal?: AbortSignal; timeoutMs?: number; urgent?: boolean } = {};
    if ((flags & HAS_TIMEOUT) !== 0) options.timeoutMs = input.f64();
    if ((flags & IS_URGENT) !== 0) options.urgent = true;
    if ((flags & HAS_SIGNAL) !== 0) {
      const abort = new AbortController();
      if ((flags & IS_ABORTED) === 0) this.#signals.set(id, abort);
      else abort.abort();
      options.signal = abort.signal;
    }
    return options;
  }

  #end(id: number, outcome: typeof SUCCEEDED | typeof FAILED, body: Uint8Array): void {
    this.#signals.delete(id);
    this.#sendBuffer.batch.varint(id).u8(outcome).bytes(body);
    this.#sendBuffer.written();
  }
}
