/** etcd's KV service: writes go through the log; reads wait until this replica is fresh enough. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import type { Message } from "../base/protobuf.ts";
import { runWithin, type SliceMeter, type Steps, TOO_LONG } from "../base/slices.ts";
import type { CallOptions } from "../group/handle.ts";
import type { JobResult } from "../ports/background-lane.ts";
import { decodePut } from "./decode-put.ts";
import { EtcdError, type EtcdErrorCode } from "./etcd-error.ts";
import {
  CompactionRequest,
  type CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  type RequestOp,
  TxnRequest,
  TxnResponse,
} from "./messages.ts";
import { encodeDeletion, encodeRange, encodeTxn } from "./range-response.ts";
import { runLong } from "./reader/long-read.ts";
import { planRange } from "./reader/range-work.ts";
import type { Planning } from "./reader/reader-plan.ts";
import { type ReplicatedStore, resultOf, type StoreSuccess } from "./replicated-store.ts";
import { checkDeleteRange, checkPut, checkRange, checkTxn } from "./request-check.ts";
import { CommandTag, command, commandOfBytes, OwnedRequest } from "./store/command.ts";
import type { RangeResult } from "./store/range.ts";
import { hasPut, isReadOnly, type TxnResult } from "./store/txn.ts";

/** Whether the caller still wants the response to a read. A large one takes more than two slices. */
export type Admit = (respond: "small" | "large") => boolean;
/** A large response comes in chunks: `more` has those after the first. */
export type BytesDone = (error: unknown, response: Uint8Array | undefined, more?: readonly Uint8Array[]) => void;

/** The receiver of a response that may be large. */
export interface Responder {
  /** The number of free bytes before the response. */
  readonly headroom: number;
  readonly admit: Admit;
  /** Called in the event-loop iteration that completes the response, so that the next `admit` accounts for it. */
  readonly reply: (first: Uint8Array, more: readonly Uint8Array[]) => void;
}

/** A response that is built within this many slices counts as small. */
const SMALL_SLICES = 2;
/** A read of up to this many rows is never sliced. */
const UNSLICED_ROWS_MAX = 8;
/** An upper bound on the time for a replica to read the largest response, on a loaded machine. */
const LARGE_WRITE_MS = 60_000;

/** The poll interval of `driveCompaction` while a long read pins old records. */
const PINNED_POLL_MS = 10;

/** Deletions of fewer keys are not counted in advance. */
const COUNTED_KEYS_MIN = 10_000;
/** An upper bound on the time per key of a large deletion, on a loaded machine. */
const DELETION_MS = 0.02;

export interface KvServiceOptions {
  readonly txnOperationsMax: number;
  readonly deletedKeysMax: number;
  readonly callTimeoutMs: number;
  readonly latin1: (bytes: Uint8Array) => string;
}

export class KvService {
  readonly #store: ReplicatedStore;
  readonly #options: KvServiceOptions;
  /** Calls of `compact` that wait until the old records are deleted. */
  readonly #compactionWaiters: (() => void)[] = [];
  #isCompactionScheduled = false;
  /** Resolves when the last write with a large response has finished. */
  #largeWrite: Promise<unknown> = Promise.resolve();

  constructor(store: ReplicatedStore, options: KvServiceOptions) {
    this.#store = store;
    this.#options = options;
    this.driveCompaction(); // continues a compaction that a restart interrupted
  }

  async range(request: RangeRequest, options?: CallOptions): Promise<RangeResponse> {
    throwIf(checkRange(request));
    const { serializable, rangeEnd } = request;
    if (rangeEnd.length === 0) return await this.#store.read(serializable, () => this.#rangeNow(request), options);
    const store = this.#store;
    return await store.readInSlices("range", serializable, () => this.#rangeInSlices(request), options);
  }

  /**
   * The fast path of Range, from bytes to bytes. `done` is called once, never synchronously, with an error or a
   * response; `headroom` bytes before the response are free. `admit` is called right before the response is built, and
   * again while a large one is being built, because many reads may be queued and their callers may be gone. Throws
   * BytesError on malformed bytes.
   */
  rangeBytes(bytes: Uint8Array, done: BytesDone, headroom = 0, admit: Admit = always): void {
    const request = RangeRequest.decode(bytes.slice()); // a copy, because the transport reuses its memory
    const invalid = checkRange(request);
    if (invalid !== undefined) return this.#store.clock.afterIteration(() => done(new EtcdError(invalid), undefined));
    const respondWithKey = (): void => {
      let response: Uint8Array;
      try {
        response = RangeResponse.encode(this.#rangeNow(request), headroom);
      } catch (failure) {
        return done(failure, undefined);
      }
      done(undefined, response);
    };
    const respondWithRange = (): void => {
      this.#buildRange(request, headroom, admit, (end) => {
        if (end.type === "failed") return done(end.error, undefined);
        const [first, ...more] = end.value;
        done(undefined, first, more);
      });
    };
    this.#store.whenReadable(request.serializable, (error) => {
      if (error !== undefined) done(error, undefined);
      else if (request.rangeEnd.length > 0) respondWithRange();
      else if (admit("small")) respondWithKey();
      else done(new EtcdError("ABORTED"), undefined);
    });
  }

  /** Builds the chunks of the response for a range of keys. */
  #buildRange(
    request: RangeRequest,
    headroom: number,
    admit: Admit,
    ended: (end: JobResult<readonly Uint8Array[]>) => void,
  ): void {
    const store = this.#store;
    const { mvcc, lane } = store.local;
    const runLocally = (): Steps<readonly Uint8Array[]> => whileAdmitted(this.#rangeChunks(request, headroom), admit);
    if (request.countOnly) return store.runInSlices("range", runLocally, ended); // needs only the index
    const options = { headroom, header: (revision: number) => store.header(revision) };
    const plan = (): Planning<readonly Uint8Array[]> => planRange(mvcc, request, options, lane.meter);
    runLong(store, { cause: "range", runLocally, plan, isNeeded: () => admit("large") }, ended);
  }

  *#rangeChunks(request: RangeRequest, headroom: number): Steps<Uint8Array[]> {
    const { local } = this.#store;
    const result = yield* local.rangeInSlices(request);
    if (result.type === "error") throw new EtcdError(result.error);
    return yield* encodeRange(this.#store.header(result.revision), result, headroom, local.lane.meter);
  }

  *#rangeInSlices(request: RangeRequest): Steps<RangeResponse> {
    return this.#rangeResponse(yield* this.#store.local.rangeInSlices(request));
  }

  #rangeNow(request: RangeRequest): RangeResponse {
    return this.#rangeResponse(this.#store.local.range(request));
  }

  #rangeResponse(result: RangeResult): RangeResponse {
    if (result.type === "error") throw new EtcdError(result.error);
    const { revision, kvs, more, count } = result;
    return { header: this.#store.header(revision), kvs, more, count };
  }

  async put(request: PutRequest, options?: CallOptions): Promise<PutResponse> {
    throwIf(checkPut(request));
    return this.#putResponse(await this.#store.propose(command(CommandTag.put, PutRequest, request), options));
  }

  /**
   * The fast path of Put: the bytes of the request go into the log as they are. Otherwise like `rangeBytes`. With
   * `owner`, a lease that another user has granted is not found.
   */
  putBytes(bytes: Uint8Array, done: BytesDone, headroom = 0, owner = ""): void {
    const request = decodePut(bytes);
    const invalid = checkPut(request);
    if (invalid !== undefined) return this.#store.clock.afterIteration(() => done(new EtcdError(invalid), undefined));
    const proposal =
      owner === "" || request.lease === 0n
        ? commandOfBytes(CommandTag.put, bytes)
        : command(CommandTag.ownedPut, OwnedRequest, { request: bytes, owner });
    this.#store.submit(proposal, (error, result) => {
      if (result === undefined) done(error, undefined);
      else done(undefined, PutResponse.encode(this.#putResponse(result), headroom));
    });
  }

  #putResponse(result: StoreSuccess): PutResponse {
    const { revision, prevKv } = resultOf(result, "put");
    return { header: this.#store.header(revision), prevKv };
  }

  async deleteRange(request: DeleteRangeRequest, options?: CallOptions): Promise<DeleteRangeResponse> {
    throwIf(checkDeleteRange(request));
    if (request.prevKv && request.rangeEnd.length > 0) {
      // The response must not be too large. Check that before the deletion is in the log; a few keys that are written
      // in between do not matter.
      const { key, rangeEnd } = request;
      await this.range(RangeRequest.make({ key, rangeEnd, serializable: true }), options);
    }
    const count = await this.#countDeleted(request, options);
    this.#checkDeleteLimit(count);
    const result = await this.#store.propose(command(CommandTag.deleteRange, DeleteRangeRequest, request), {
      timeoutMs: this.#timeoutOf(count),
      ...options,
      urgent: true,
    });
    const { revision, deleted, prevKvs } = resultOf(result, "delete-range");
    return { header: this.#store.header(revision), deleted, prevKvs };
  }

  #checkDeleteLimit(deleted: number): void {
    if (deleted > this.#options.deletedKeysMax) throw new EtcdError("TOO_MANY_KEYS");
  }

  /** A large deletion is slow. Without a longer timeout its outcome would often be unknown. */
  #timeoutOf(deleted: number): number {
    return this.#options.callTimeoutMs + deleted * DELETION_MS;
  }

  /** Estimates how many keys a deletion will find. 0 if there cannot be many. */
  async #countDeleted({ key, rangeEnd }: DeleteRangeRequest, options: CallOptions | undefined): Promise<number> {
    const { local } = this.#store;
    if (rangeEnd.length === 0 || local.keyCount < Math.min(COUNTED_KEYS_MIN, this.#options.deletedKeysMax)) return 0;
    const request = RangeRequest.make({ key, rangeEnd, countOnly: true, serializable: true });
    return (await this.range(request, options)).count;
  }

  /**
   * Estimates how many keys a transaction deletes. Its comparisons are evaluated when it is applied, so the branch that
   * deletes more counts. A key that two of its ranges contain counts twice. Throws TOO_MANY_KEYS as soon as there are
   * too many.
   */
  async #countDeletedByTxn({ success, failure }: TxnRequest, options: CallOptions | undefined): Promise<number> {
    let most = 0;
    for (const branch of [success, failure]) {
      let count = 0;
      for (const { request } of branch) {
        if (request?.type === "requestDeleteRange") count += await this.#countDeleted(request.value, options);
        else if (request?.type === "requestTxn") count += await this.#countDeletedByTxn(request.value, options);
        this.#checkDeleteLimit(count);
      }
      most = Math.max(most, count);
    }
    return most;
  }

  /** `owner`: as for `putBytes`. */
  async txn(request: TxnRequest, options?: CallOptions, owner = ""): Promise<TxnResponse> {
    throwIf(checkTxn(request, this.#options.txnOperationsMax, this.#options.latin1));
    if (isReadOnly(request)) return await this.#readTxn(request, options);
    const deleted = deletesRanges(request) ? await this.#countDeletedByTxn(request, options) : 0;
    const proposal =
      owner === ""
        ? command(CommandTag.txn, TxnRequest, request)
        : command(CommandTag.ownedTxn, OwnedRequest, { request: TxnRequest.encode(request), owner });
    const result = await this.#store.propose(proposal, {
      timeoutMs: this.#timeoutOf(deleted),
      ...options,
      urgent: !hasPut(request), // a deletion must be possible on a full disk, and many clients delete in transactions
    });
    return this.#txnResponse(resultOf(result, "txn"));
  }

  /** `deleteRange` for a client in another process. */
  deleteRangeBytes(request: DeleteRangeRequest, options: CallOptions, responder: Responder): Promise<void> {
    const write = (callOptions: CallOptions): Promise<DeleteRangeResponse> => this.deleteRange(request, callOptions);
    const reads = readsOf([{ request: { type: "requestDeleteRange", value: request } }]);
    return this.#writeBytes({ reads, write, message: DeleteRangeResponse, encode: encodeDeletion }, options, responder);
  }

  /** `txn` for a client in another process. As for a range, one large response is built at a time, in slices. */
  async txnBytes(request: TxnRequest, options: CallOptions, responder: Responder, owner = ""): Promise<void> {
    if (!isReadOnly(request)) {
      const write = (callOptions: CallOptions): Promise<TxnResponse> => this.txn(request, callOptions, owner);
      const reads = readsOf([...request.success, ...request.failure]);
      return await this.#writeBytes({ reads, write, message: TxnResponse, encode: encodeTxn }, options, responder);
    }
    throwIf(checkTxn(request, this.#options.txnOperationsMax, this.#options.latin1));
    const store = this.#store;
    const { local } = store;
    const { headroom, admit } = responder;
    const response = this.#txnResponse.bind(this);
    if (!mayReturnManyRows(request)) {
      const respond = (): void => {
        if (admit("small")) responder.reply(TxnResponse.encode(response(local.readTxn(request)), headroom), []);
      };
      return await store.read(isSerializable(request), respond, options);
    }
    const steps = function* (): Steps<void> {
      const found = response(yield* local.readTxnInSlices(request));
      reply(responder, yield* encodeTxn(found, headroom, local.lane.meter));
    };
    const begin = (): Steps<void> => whileAdmitted(steps(), admit);
    await store.readInSlices("read-only transaction", isSerializable(request), begin, options);
  }

  /**
   * Executes a write whose response has the rows that `reads` find. Every replica holds them in memory when it applies
   * the write. So if there are many, this node proposes one such write at a time, and none while it lacks memory for
   * the response.
   */
  async #writeBytes<Out extends In, In>(
    what: {
      readonly reads: readonly RangeRequest[];
      readonly write: (options: CallOptions) => Promise<Out>;
      readonly message: Message<Out, In>;
      readonly encode: (response: Out, headroom: number, meter: SliceMeter) => Steps<Uint8Array[]>;
    },
    options: CallOptions,
    responder: Responder,
  ): Promise<void> {
    const { reads, write, message, encode } = what;
    const { headroom, admit } = responder;
    if (isSmallRead(reads) || !(await this.#areSlow(reads, options))) {
      return responder.reply(message.encode(await write(options), headroom), []);
    }
    const { lane } = this.#store.local;
    const done = this.#largeWrite.then(async () => {
      if (!admit("large")) return;
      const response = await write({ timeoutMs: this.#options.callTimeoutMs + LARGE_WRITE_MS, ...options });
      const chunks = await lane.do("response", encode(response, headroom, lane.meter)).catch((cause: unknown) => {
        // The write has happened, so the error must not be one that clients retry.
        throw hasCode(cause, "CLOSED") ? new EtcdError("TIMEOUT_CONNECTION_LOST", { cause }) : cause;
      });
      reply(responder, chunks);
    });
    this.#largeWrite = done.catch(() => undefined); // its own caller gets the error
    await done;
  }

  /** Whether the reads take longer than a small response. Runs them on this replica for at most that time. */
  async #areSlow(reads: readonly RangeRequest[], options: CallOptions): Promise<boolean> {
    const { local, clock } = this.#store;
    const { meter } = local.lane;
    const steps = function* (): Steps<void> {
      for (const read of reads) {
        const result = yield* local.rangeInSlices(read);
        if (result.type === "range" && read.rangeEnd.length === 0 && meter.spend(result.foundBytes)) yield;
      }
    };
    const begin = (): Steps<unknown> => runWithin(steps(), SMALL_SLICES * clock.sliceUnits, meter);
    return (await this.#store.readInSlices("range", true, begin, options)) === TOO_LONG;
  }

  #readTxn(request: TxnRequest, options: CallOptions | undefined): Promise<TxnResponse> {
    const { local } = this.#store;
    const read = (): TxnResponse => this.#txnResponse(local.readTxn(request));
    if (!mayReturnManyRows(request)) return this.#store.read(isSerializable(request), read, options);
    const response = this.#txnResponse.bind(this);
    const readInSlices = function* (): Steps<TxnResponse> {
      return response(yield* local.readTxnInSlices(request));
    };
    return this.#store.readInSlices("read-only transaction", isSerializable(request), readInSlices, options);
  }

  #txnResponse(result: TxnResult): TxnResponse {
    if (result.type === "error") throw new EtcdError(result.error);
    return { ...result.response, header: this.#store.header(result.revision) };
  }

  /** With `physical`, resolves when this node has deleted all old records. */
  async compact(request: CompactionRequest, options?: CallOptions): Promise<CompactionResponse> {
    const result = await this.#store.propose(command(CommandTag.compact, CompactionRequest, request), {
      ...options,
      urgent: true,
    });
    const { revision } = resultOf(result, "compact");
    if (request.physical && this.#store.local.mvcc.compactionPending) {
      await new Promise<void>((resolve) => {
        this.#compactionWaiters.push(resolve);
        this.driveCompaction();
      });
    }
    return { header: this.#store.header(revision) };
  }

  /** Deletes old records in small steps, one per event-loop iteration, until none are left. */
  driveCompaction(): void {
    if (this.#isCompactionScheduled || !this.#store.local.mvcc.compactionPending) return;
    this.#isCompactionScheduled = true;
    const { clock, local } = this.#store;
    const step = (): void => {
      this.#isCompactionScheduled = false;
      if (local.compactStep()) return this.driveCompaction();
      for (const resolve of this.#compactionWaiters.splice(0)) resolve();
    };
    if (local.mvcc.isCompactionHeld) clock.timer(PINNED_POLL_MS, step);
    else clock.afterIteration(step);
  }
}

/** Aborts the work when its result is no longer needed. */
function* whileAdmitted<T>(steps: Steps<T>, admit: Admit): Steps<T> {
  try {
    for (let slices = 0; ; slices++) {
      if (!admit(slices <= SMALL_SLICES ? "small" : "large")) throw new EtcdError("ABORTED");
      const step = steps.next();
      if (step.done === true) return step.value;
      yield;
    }
  } finally {
    steps.return(undefined as T); // releases its resources, if it has not finished
  }
}

function reply(responder: Responder, [first = EMPTY_BYTES, ...more]: readonly Uint8Array[]): void {
  responder.reply(first, more);
}

/** The reads whose rows are in the response to these operations, at any depth. */
function readsOf(ops: readonly RequestOp[]): readonly RangeRequest[] {
  return ops.flatMap(({ request: op }) => {
    if (op === undefined) return [];
    if (op.type === "requestTxn") return readsOf([...op.value.success, ...op.value.failure]);
    if (op.type === "requestRange") return op.value.countOnly ? [] : [op.value];
    const rangeEnd = op.type === "requestPut" ? EMPTY_BYTES : op.value.rangeEnd;
    return op.value.prevKv ? [RangeRequest.make({ key: op.value.key, rangeEnd })] : [];
  });
}

/** True if the requests themselves limit the result to a few rows. */
function isSmallRead(reads: readonly RangeRequest[]): boolean {
  let rows = 0;
  for (const { rangeEnd, limit } of reads)
    rows += rangeEnd.length === 0 ? 1 : limit > 0 ? limit : UNSLICED_ROWS_MAX + 1;
  return rows <= UNSLICED_ROWS_MAX;
}

function always(): boolean {
  return true;
}

function throwIf(code: EtcdErrorCode | undefined): void {
  if (code !== undefined) throw new EtcdError(code);
}

/** True if some branch deletes more than single keys, at any depth. Most transactions do not, and are not counted. */
function deletesRanges({ success, failure }: TxnRequest): boolean {
  const isWide = ({ request: op }: RequestOp): boolean =>
    op?.type === "requestDeleteRange"
      ? op.value.rangeEnd.length > 0
      : op?.type === "requestTxn" && deletesRanges(op.value);
  return success.some(isWide) || failure.some(isWide);
}

/** True if a read-only transaction names more than a few single keys, at any depth. */
function mayReturnManyRows(request: TxnRequest): boolean {
  const isWide = ({ request: op }: RequestOp): boolean =>
    op?.type === "requestRange"
      ? op.value.rangeEnd.length > 0
      : op?.type === "requestTxn" && mayReturnManyRows(op.value);
  return (
    request.compare.some(({ rangeEnd }) => rangeEnd.length > 0) ||
    request.success.some(isWide) ||
    request.failure.some(isWide) ||
    !isSmallRead(readsOf([...request.success, ...request.failure]))
  );
}

/** True if every read of the transaction accepts stale data. */
function isSerializable(request: TxnRequest): boolean {
  const allows = ({ request: op }: RequestOp): boolean =>
    op?.type === "requestRange" ? op.value.serializable : op?.type === "requestTxn" && isSerializable(op.value);
  const ops = [...request.success, ...request.failure];
  return ops.length > 0 && ops.every(allows);
}
