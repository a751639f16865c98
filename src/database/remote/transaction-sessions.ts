/**
 * The server side of the binary transaction calls: executes each call of a client in another process once.
 * Owns    the number and the response of each transaction's last call.
 * Leaves  the limit and the idle timeout to `open-transactions.ts`, the encoding to `call-wire.ts`, the client side to
 *         `remote-transactions.ts`, the connection to the caller of `response`.
 * Source  Birrell & Nelson 1984, section 3 (calls are numbered, and the server caches its last response).
 *
 * txn-session/executed-once. A call is executed once. A retried call gets the response of the first one.
 * txn-session/unknown-commit. A commit for an unknown transaction is executed only if it is not a retry and is the
 *     transaction's first call. If it was sent before, a process that has since exited may have executed it: the
 *     outcome is unknown.
 * txn-session/rollback-frees. A transaction that was rolled back keeps no rows in memory, because its client has
 *     disconnected.
 * txn-session/stateless-read. A `read` leaves no state. A retry reads again, which changes nothing.
 * txn-session/bounded-response. A response has at most `READ_BYTES_MAX` bytes of values, checked before it is encoded.
 *     A scan returns a shorter page. A larger read is rejected, and the client retries it in pages (`paged-read.ts`).
 * txn-session/charged-cache. The cached response and the buffered writes count for open-txn/charged-memory.
 * txn-session/checked-snapshot. Rows of SQL are returned or cached only after a check at the snapshot at which they
 *     were read. That need not be the `at` of the scan: the gateway ignores it if the transaction has a fixed snapshot.
 *
 * Why retries get a cached response (txn-session/executed-once):
 *     client  call 3: commit "balance = 90"              → node commits it
 *     node    response "committed at 17"                 → lost, because the connection breaks
 *     client  call 3 again, marked as a retry            → node finds the response to call 3 and resends it
 * Without the cache the node would find no open transaction and could only respond "unknown", or it would commit the
 * write a second time, perhaps over a newer value. One response per transaction is enough, because a client sends call
 * 4 only after it has the response to call 3.
 */

import { AlthingError } from "../../base/errors.ts";
import { type Account, Resource } from "../../base/ledger.ts";
import { keyName } from "../../txn/key-name.ts";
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
import { TOO_MANY_BYTES } from "../../txn/txn-limits.ts";
import { hasGuardedKeys } from "../reserved-rows.ts";
import { type CallAction, type CallResponse, isRunStep, READ_BYTES_MAX, type TransactionCall } from "./call-wire.ts";
import { checkRows, type TableReaderCheck } from "./guarded-rows.ts";
import {
  bufferedBytes,
  type OpenTransaction,
  type OpenTransactions,
  ownedHandle,
  type ProtocolTransactions,
  type TransactionOwner,
} from "./open-transactions.ts";
import { bytesOf, isOverLimit } from "./paged-read.ts";

interface LastCall {
  /** 0 before the first call. */
  readonly number: number;
  readonly response: Promise<CallResponse>;
}

const PAGE_BYTES = 4 * 1024 * 1024;
/** With these, one user reaches neither the gateway's limit on watch calls, nor from three nodes that of a tablet. */
const WATCHED_KEYS_MAX = 27_000;
const WATCH_CALL_KEYS_MIN = 4;

const ACKNOWLEDGED: CallResponse = { type: "acknowledged" };
const LOST: TransactionOutcome = { type: "retry", why: "unavailable" };
const ROLLED_BACK: Promise<CallResponse> = Promise.resolve({
  type: "result",
  result: { type: "failed", outcome: LOST, isRecoverable: false },
});

class Session implements OpenTransaction<LastCall> {
  readonly plain: PlainTransaction;
  last: LastCall = { number: 0, response: ROLLED_BACK };
  onEnd: (() => void) | undefined;
  /** The keys and values of all writes so far. */
  writtenBytes = 0;

  constructor(plain: PlainTransaction) {
    this.plain = plain;
  }

  /** txn-session/rollback-frees. A call that is executing fails, and keeps its own small response. */
  rollBack(isBusy: boolean): LastCall {
    this.plain.abort();
    return isBusy ? this.last : { number: this.last.number, response: ROLLED_BACK };
  }
}

export class TransactionSessions {
  readonly #service: TransactionService;
  readonly #transactions: OpenTransactions;
  readonly #sessions: ProtocolTransactions<Session, LastCall>;
  readonly #closing = new AbortController();
  readonly #watchedKeys = new Resource({
    name: "watched_keys",
    unit: "watched keys",
    max: WATCHED_KEYS_MAX,
    next: "close some watches",
  });

  /** `memory`: txn-session/charged-cache. Default: nothing is charged. */
  constructor(service: TransactionService, transactions: OpenTransactions, memory?: Resource) {
    this.#service = service;
    this.#transactions = transactions;
    this.#sessions = transactions.addProtocol(memory);
  }

  /** Fails without effect as the gateway and `checkRows` do, and with CLOSED, GROUP_OVERLOADED or CONFLICT. */
  async respond(
    call: TransactionCall,
    checkReader?: TableReaderCheck,
    owner?: TransactionOwner,
  ): Promise<CallResponse> {
    const checking = checkRows(call, checkReader);
    if (checking !== undefined) await checking;
    const handle = ownedHandle(owner, keyName(call.handle));
    const { action, number } = call;
    if (action.type === "heartbeat") {
      this.#sessions.heartbeat(handle);
      return ACKNOWLEDGED;
    }
    if (action.type === "abort") {
      this.#sessions.rollBack(handle);
      return ACKNOWLEDGED;
    }
    if (action.type === "read") {
      const read = (): Promise<StepResult> => this.#read(call.options, action.step, checkReader);
      const result = await this.#transactions.within(read, owner?.account);
      return { type: "result", result }; // txn-session/stateless-read
    }
    if (action.type === "watch") return await this.#watch(action, owner?.account);
    const session = this.#sessions.get(handle);
    const last = session?.last ?? this.#sessions.outcomeOf(handle);
    if (last?.number === number) return await last.response; // txn-session/executed-once
    if (last !== undefined && number !== last.number + 1) {
      const why = `its number is ${number}, and the last call had number ${last.number}`;
      throw new AlthingError("CONFLICT", `Cannot execute a call of the transaction: ${why}`);
    }
    if (session !== undefined) return await this.#execute(handle, session, call, action, checkReader);
    if (last !== undefined) return notOpen(action, false); // it ended before this call
    if (number !== 1 || call.isRetry) return notOpen(action, call.isRetry); // txn-session/unknown-commit
    const begin = (): Session => new Session(this.#service.begin(call.options, owner?.account));
    const begun = this.#sessions.begin(handle, begin, { account: owner?.account });
    begun.onEnd = owner?.watch(() => this.#sessions.rollBack(handle));
    return await this.#execute(handle, begun, call, action, checkReader);
  }

  async #watch(call: KeyWatchCall, account: Account | undefined): Promise<CallResponse> {
    const count = Math.max(call.keys.length, WATCH_CALL_KEYS_MIN);
    if (account !== undefined) this.#watchedKeys.acquire(account, count, "watch keys");
    try {
      return { type: "changed", keys: await this.#service.watch?.(call, this.#closing.signal) };
    } finally {
      if (account !== undefined) this.#watchedKeys.release(account, count);
    }
  }

  /** Responds to pending watch calls, so that they do not delay the node's shutdown. */
  close(): void {
    this.#closing.abort();
  }

  async #read(
    options: PlainTransactionOptions,
    step: TransactionStep,
    checkReader?: TableReaderCheck,
  ): Promise<StepResult> {
    const isRead = (step.type === "read" || step.type === "scan") && step.lock === undefined;
    if (!isRead) throw new AlthingError("REQUEST_INVALID", "Cannot read: the step does something else");
    const plain = this.#service.begin(options);
    try {
      return await runLimited(plain, [], step, checkReader);
    } finally {
      plain.abort();
    }
  }

  #execute(
    handle: string,
    session: Session,
    { number }: TransactionCall,
    action: Extract<CallAction, { readonly type: "run" | "commit" }>,
    checkReader?: TableReaderCheck,
  ): Promise<CallResponse> {
    const response = this.#sessions.use(handle, async ({ plain }): Promise<CallResponse> => {
      if (action.type === "commit") {
        const outcome = await plain.commit(action.writes);
        this.#sessions.end(handle, session.last);
        return { type: "outcome", outcome };
      }
      const result = await runLimited(plain, action.writes, action.step, checkReader);
      if (result.type === "failed" && !result.isRecoverable) this.#sessions.end(handle, session.last);
      else this.#charge(handle, session, action.writes, result);
      return { type: "result", result };
    });
    session.last = { number, response }; // before any await: a retry may arrive at any time from now on
    return response;
  }

  /** txn-session/charged-cache. Throws GROUP_OVERLOADED. */
  #charge(handle: string, session: Session, writes: readonly PlainWrite[], result: StepResult): void {
    for (const { key, value } of writes) session.writtenBytes += key.length + (value?.length ?? 0);
    let bytes = result.type === "values" ? bytesOf(result.values) : 0;
    if (result.type === "rows") for (const [key, value] of result.rows) bytes += key.length + value.length;
    this.#sessions.hold(handle, bytes + bufferedBytes(session.writtenBytes, this.#service.limits));
  }
}

/** txn-session/bounded-response. The gateway loads a key once, but the response repeats it as the call does. */
async function runLimited(
  plain: PlainTransaction,
  writes: readonly PlainWrite[],
  step: TransactionStep,
  checkReader: TableReaderCheck | undefined,
): Promise<StepResult> {
  const bytesMax = step.type === "scan" ? PAGE_BYTES : READ_BYTES_MAX;
  const result = await plain.run(
    writes,
    "number" in step || step.type === "lease" || isRunStep(step) ? step : { ...step, bytesMax },
  );
  if (step.type === "scan" && result.type === "rows" && result.at !== step.at && hasGuardedKeys(step.range))
    await checkReader?.({ ...step, at: result.at }); // txn-session/checked-snapshot
  const fits = result.type === "values" ? bytesOf(result.values) <= READ_BYTES_MAX : !isOverLimit(result);
  if (fits) return result;
  if (step.type === "read") return { type: "rejected", why: TOO_MANY_BYTES };
  throw new AlthingError(
    "REQUEST_TOO_LARGE",
    `Cannot read more than ${READ_BYTES_MAX} bytes of values in one call: insert fewer keys`,
  );
}

/** txn-session/unknown-commit: the transaction was rolled back on this node, or ran in a process that has exited. */
function notOpen({ type }: CallAction, isRetry: boolean): CallResponse {
  if (type === "commit") return { type: "outcome", outcome: isRetry ? { type: "unknown" } : LOST };
  return { type: "result", result: { type: "failed", outcome: LOST, isRecoverable: false } };
}
