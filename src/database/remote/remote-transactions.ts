/**
 * The client side of transactions whose gateway is in another process, for `althing/client`.
 * Owns    the choice of the node, retries of calls, and heartbeats between calls.
 * Leaves  the encoding to `call-wire.ts`, the server side to `transaction-sessions.ts`, connections to a `CallLink`.
 * Source  Birrell & Nelson 1984, section 3 (a call without a response is resent with the same number).
 *
 * remote-txn/sequential. All calls of a transaction go to one node, sequentially.
 * remote-txn/unknown-commit. A commit without a response is `unknown` if the node may have executed it. It has
 *     certainly not happened if the node was unreachable or shutting down. An error for the resent call, such as an
 *     expired token, says nothing about the first one.
 * remote-txn/first-call-failover. Only the first call may fail over. Later ones go to the node with the transaction.
 * remote-txn/single-read. A transaction with a single read is one call: the node keeps no state, and nothing to end.
 *
 * The effect of a node crash depends on the call that detects it:
 *     call 1 (read)    node 1 is unreachable           → node 2 gets the call, and the transaction stays there
 *     call 2 (write)   node 2 has crashed              → nothing was committed: the function is retried on node 3
 *     call 3 (commit)  node 2 crashes before replying  → the commit may have happened: the outcome is `unknown`
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import { Retries, type RetryPolicy } from "../../ports/retry.ts";
import type {
  KeyWatchCall,
  PlainTransaction,
  PlainTransactionOptions,
  PlainWrite,
  StepResult,
  TransactionOutcome,
  TransactionService,
  TransactionStep,
} from "../../txn/transaction-service.ts";
import { type CallAction, type CallResponse, decodeCallResponse, encodeCall, HANDLE_BYTES } from "./call-wire.ts";
import { isOverLimit, readInPages } from "./paged-read.ts";

export interface CallLink {
  /** The number of nodes. `send` takes an index below it. */
  readonly nodes: number;
  /**
   * Fails with AlthingError: with the node's own error if the node rejected the call; with UNREACHABLE if the call
   * certainly did not arrive; with OUTCOME_UNKNOWN if no response came; with TIMEOUT if none will come, because the
   * node hangs. A caller that aborts needs no response; the call may continue without it.
   */
  send(node: number, call: Uint8Array, options?: { readonly signal?: AbortSignal | undefined }): Promise<Uint8Array>;
}

export interface RemoteOptions {
  readonly link: CallLink;
  /** The node of the first transaction. Default 0. */
  readonly firstNode?: number;
  readonly limits: TransactionService["limits"];
  readonly clock: Clock;
  readonly random: Random;
  /** For heartbeats, whose timers need not keep the process alive. Default: `clock`. */
  readonly background?: Clock;
  readonly heartbeatMs?: number;
}

/** Three heartbeats fit into the idle timeout of a node (`open-transactions.ts`), so two of them may be lost. */
const HEARTBEAT_MS = 3_000;
/** For resending a call whose response was lost. */
const RESEND_POLICY: RetryPolicy = { maxAttempts: 5, initialDelayMs: 20, maxDelayMs: 1_000, factor: 5 };
const ROLLED_BACK: TransactionOutcome = { type: "aborted", why: { type: "rollback" } };
const LOST: TransactionOutcome = { type: "retry", why: "unavailable" };
const UNKNOWN: TransactionOutcome = { type: "unknown" };
const failed = (outcome: TransactionOutcome): StepResult => ({ type: "failed", outcome, isRecoverable: false });
const ignore = (): void => undefined;

export class RemoteTransactions implements TransactionService {
  readonly limits: TransactionService["limits"];
  readonly #options: RemoteOptions;
  /** New transactions begin on this node. */
  #node: number;
  #isClosed = false;

  constructor(options: RemoteOptions) {
    this.#options = options;
    this.limits = options.limits;
    this.#node = options.firstNode ?? 0;
  }

  /** The node of the next transaction. */
  get node(): number {
    return this.#node;
  }

  begin(options: PlainTransactionOptions): PlainTransaction {
    if (this.#isClosed) throw new AlthingError("CLOSED", "Cannot begin a transaction: the client was closed");
    const nodes = { preferred: () => this.#node, avoid: (node: number) => this.#avoid(node) };
    const transaction = new RemoteTransaction(this.#options, nodes, options);
    return options.isSingleRead === true ? this.#singleRead(transaction, options) : transaction;
  }

  /** The caller retries a watch anyway, perhaps on another node. */
  async watch(watched: KeyWatchCall, signal?: AbortSignal): Promise<readonly Uint8Array[] | undefined> {
    if (this.#isClosed) return undefined;
    const { link, random } = this.#options;
    const node = this.#node;
    const handle = random.bytes(HANDLE_BYTES);
    const options = { level: "repeatable-read" } as const;
    const call = { handle, number: 1, isRetry: false, options, action: { type: "watch", ...watched } } as const;
    try {
      const response = decodeCallResponse(await link.send(node, encodeCall(call), { signal }));
      return response.type === "changed" ? response.keys : undefined;
    } catch (error) {
      if (signal?.aborted !== true && (hasCode(error, "TIMEOUT") || canFailOver(error, 1))) this.#avoid(node);
      throw error;
    }
  }

  /** Rejects new transactions. Open ones run to completion. */
  close(): void {
    this.#isClosed = true;
  }

  /** remote-txn/single-read. A read that locks, or that needs several pages, runs as an ordinary transaction. */
  #singleRead(single: RemoteTransaction, options: PlainTransactionOptions): PlainTransaction {
    let ordinary: PlainTransaction | undefined;
    return {
      run: async (writes, step) => {
        if (ordinary === undefined && !("lock" in step && step.lock !== undefined)) {
          const result = await single.read(step);
          if (!isOverLimit(result) && !(result.type === "rows" && result.isTruncated === true)) return result;
        }
        ordinary ??= this.begin({ ...options, isSingleRead: false });
        return await ordinary.run(writes, step);
      },
      commit: () => {
        ordinary?.abort(); // it has nothing to commit
        return Promise.resolve({ type: "committed", at: TIMESTAMP_ZERO });
      },
      abort: () => (ordinary ?? single).abort(),
    };
  }

  #avoid(node: number): void {
    if (node === this.#node) this.#node = (node + 1) % this.#options.link.nodes;
  }
}

interface NodeChoice {
  readonly preferred: () => number;
  /** The node did not respond: new transactions begin on another one. */
  readonly avoid: (node: number) => void;
}

/** A call without a response has certainly not been executed, or may have been. */
type NoResponse = "not-done" | "unknown";

class RemoteTransaction implements PlainTransaction {
  readonly #options: RemoteOptions;
  readonly #nodes: NodeChoice;
  readonly #begin: PlainTransactionOptions;
  readonly #handle: Uint8Array;
  /** The number of the last call. 0: no node knows the transaction. */
  #number = 0;
  #node = 0;
  #queue: Promise<unknown> = Promise.resolve();
  #isCommitting = false;
  #isEnded = false;
  #isAborted = false;
  /** One for each pending call. A promise that all calls race against would retain their writes and results. */
  readonly #abortListeners = new Set<() => void>();
  #heartbeat: Timer | undefined;

  constructor(options: RemoteOptions, nodes: NodeChoice, begin: PlainTransactionOptions) {
    this.#options = options;
    this.#nodes = nodes;
    this.#begin = begin;
    this.#handle = options.random.bytes(HANDLE_BYTES);
  }

  run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    return this.#next(failed(ROLLED_BACK), async () => {
      const result = await this.#run(writes, step);
      if (step.type !== "read" || !isOverLimit(result)) return result;
      return await readInPages(step, this.#options.limits.valueBytesMax, (page) => this.#run([], page));
    });
  }

  async #run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    if (this.#isEnded) return failed(ROLLED_BACK);
    const response = await this.#call({ type: "run", writes, step });
    if (typeof response === "string") return this.#ended(failed(LOST)); // without a commit it has no effect
    if (response.type !== "result") throw wrongResponse();
    const { result } = response;
    return result.type === "failed" && !result.isRecoverable ? this.#ended(result) : result;
  }

  /** remote-txn/single-read: replaces all other calls. */
  read(step: TransactionStep): Promise<StepResult> {
    return this.#next(failed(ROLLED_BACK), async () => {
      const response = await this.#call({ type: "read", step });
      this.#number = 0; // no node knows the transaction
      if (typeof response === "string") return this.#ended(failed(LOST));
      if (response.type !== "result") throw wrongResponse();
      return this.#ended(response.result);
    });
  }

  commit(writes: readonly PlainWrite[]): Promise<TransactionOutcome> {
    return this.#next(ROLLED_BACK, async () => {
      this.#isCommitting = true;
      const response = await this.#call({ type: "commit", writes });
      // remote-txn/unknown-commit
      if (typeof response === "string") return this.#ended(response === "unknown" ? UNKNOWN : LOST);
      if (response.type !== "outcome") throw wrongResponse();
      return this.#ended(response.outcome);
    });
  }

  abort(): void {
    if (this.#isEnded) return;
    this.#ended(undefined);
    this.#isAborted = true;
    for (const listener of this.#abortListeners) listener();
    if (this.#number > 0) this.#notify("abort");
  }

  /** remote-txn/sequential: `rolledBack` is the result if the caller aborts before `work` has ended. */
  #next<R extends StepResult | TransactionOutcome>(rolledBack: R, work: () => Promise<R>): Promise<R> {
    const done = this.#queue.then(() => (this.#isEnded ? rolledBack : work()));
    this.#queue = done.catch(ignore);
    return new Promise((resolve, reject) => {
      const onAbort = (): void => resolve(this.#isCommitting ? (UNKNOWN as R) : rolledBack);
      if (this.#isAborted) return onAbort();
      this.#abortListeners.add(onAbort);
      void done.then(resolve, reject).finally(() => this.#abortListeners.delete(onAbort));
    });
  }

  #ended<R>(result: R): R {
    this.#isEnded = true;
    this.#heartbeat?.cancel();
    return result;
  }

  async #call(action: CallAction): Promise<CallResponse | NoResponse> {
    const { link, clock } = this.#options;
    const number = ++this.#number;
    if (number === 1) this.#node = this.#nodes.preferred();
    let mayHaveRun = false;
    let others = number === 1 ? link.nodes - 1 : 0; // remote-txn/first-call-failover
    /** The error of a node that responded, which is more informative than that another node is unreachable. */
    let nodeError: unknown;
    const resends = new Retries({ clock }, RESEND_POLICY);
    for (;;) {
      const call = { handle: this.#handle, number, isRetry: mayHaveRun, options: this.#begin, action };
      try {
        const response = decodeCallResponse(await link.send(this.#node, encodeCall(call)));
        this.#scheduleHeartbeat();
        return response;
      } catch (error) {
        if (hasCode(error, "TIMEOUT")) mayHaveRun = true;
        // remote-txn/unknown-commit: an overloaded node that rejects the retry may have executed the first call.
        else if (hasCode(error, "OUTCOME_UNKNOWN") || (mayHaveRun && hasCode(error, "GROUP_OVERLOADED"))) {
          mayHaveRun = true;
          if (!this.#isEnded && (await resends.wait())) continue;
        } else if (!canFailOver(error, number) && !(mayHaveRun && action.type === "commit")) throw error;
        if (cannotBegin(error)) nodeError = error;
        this.#nodes.avoid(this.#node);
        if (mayHaveRun) return "unknown";
        if (number > 1) return "not-done";
        if (others-- === 0) throw nodeError ?? error;
        this.#node = (this.#node + 1) % link.nodes;
      }
    }
  }

  /** Without heartbeats the node would roll the transaction back during a long pause between two calls. */
  #scheduleHeartbeat(): void {
    if (this.#isEnded) return;
    const { clock, background = clock, heartbeatMs = HEARTBEAT_MS } = this.#options;
    this.#heartbeat?.cancel();
    this.#heartbeat = background.timer(heartbeatMs, () => {
      this.#notify("heartbeat");
      this.#scheduleHeartbeat();
    });
  }

  #notify(type: "heartbeat" | "abort"): void {
    const call = { handle: this.#handle, number: 0, isRetry: false, options: this.#begin, action: { type } };
    this.#options.link.send(this.#node, encodeCall(call)).catch(ignore); // if it is lost, the idle timeout rolls back
  }
}

/** The node is at a limit, or has no contact with the cluster, for example because it was removed. */
const cannotBegin = (error: unknown): boolean =>
  hasCode(error, "GROUP_OVERLOADED") || hasCode(error, "GROUP_NO_LEADER");

/** The node has crashed, is shutting down, or cannot begin the transaction. */
const canFailOver = (error: unknown, number: number): boolean =>
  hasCode(error, "UNREACHABLE") || hasCode(error, "CLOSED") || (number === 1 && cannotBegin(error));

const wrongResponse = (): AlthingError =>
  new AlthingError(
    "OUTCOME_UNKNOWN",
    "Cannot determine the transaction's outcome: the node's response belongs to another call",
  );
