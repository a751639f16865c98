/**
 * Speculative reads for consecutive transactions that read the same rows and write keys that are usually new, such as
 * the uploads of a node. The reads are predicted, and the commit validates them. That saves the snapshot timestamp
 * and the read, two of four round trips.
 * Owns    the cached rows of the last transaction, and the decision whether to speculate.
 * Leaves  validation to the commit, and retries to `transaction-runner.ts`.
 * Source  read validation at commit: Kung & Robinson 1981, section 3.
 *
 * guessed-read/validated-at-commit. A speculative attempt counts only if its commit has validated every prediction: a
 *     cached row has not changed since the last commit, and no other key that it has read exists. Otherwise the
 *     function is retried with real reads. It is also retried if it wrote nothing, or threw.
 * guessed-read/first-read-only. Only the first read may assume that a key is new. Later reads follow from earlier
 *     results, so their rows probably exist.
 *
 *     put a      reads the folder and a      commits at 20
 *     put b      reads nothing               commits at 35: the folder has not changed since 20, and there is no b
 *     put a      reads nothing               rejected, as a exists. The retry reads the folder and a, and replaces a
 */
import { AssertionError } from "../base/assert.ts";
import { equalBytes } from "../base/bytes.ts";
import type { Timestamp } from "../base/timestamp.ts";
import { keyName } from "../txn/key-name.ts";
import type {
  PlainTransaction,
  PlainWrite,
  StepResult,
  TransactionOutcome,
  TransactionService,
  TransactionStep,
} from "../txn/transaction-service.ts";
import { DatabaseTransaction } from "./database-transaction.ts";
import type { KeyAccess } from "./reserved-rows.ts";
import { TransactionCalls } from "./transaction-calls.ts";
import { isRetryable, type RunPorts, TransactionRunner } from "./transaction-runner.ts";
import type { ValueCodec } from "./value-codec.ts";

/**
 * A wrong prediction costs about twice what a right one saves. So it subtracts two points, and a right one adds one.
 */
const MISS_PENALTY = 2;
const SCORE_THRESHOLD = 2;
const SCORE_MAX = 4;

/** By key name. undefined: the row does not exist. */
type Rows = Map<string, Uint8Array | undefined>;

/** The rows that a transaction has read and written, as of its commit. */
interface CachedRows {
  readonly rows: Rows;
  readonly at: Timestamp;
}

export class SpeculativeReads<V> {
  readonly #service: TransactionService;
  readonly #ports: RunPorts;
  readonly #codec: ValueCodec<V>;
  readonly #access: KeyAccess;
  #cache: CachedRows | undefined;
  #score = 0;

  constructor(service: TransactionService, ports: RunPorts, codec: ValueCodec<V>, access: KeyAccess) {
    this.#service = service;
    this.#ports = ports;
    this.#codec = codec;
    this.#access = access;
  }

  /** Like `Database.transaction`, but a discarded attempt may see wrong rows. `work` must not modify their bytes. */
  async transaction<R>(work: (tx: DatabaseTransaction<V>) => Promise<R>): Promise<R> {
    const service = this.#service;
    const { limits } = service;
    const run = (calls: TransactionCalls): Promise<R> =>
      work(new DatabaseTransaction(calls, this.#codec, this.#access));
    const cache = this.#cache;
    this.#cache = undefined;
    const isSpeculative = cache !== undefined && this.#score >= SCORE_THRESHOLD && service.checksNewKeys === true;
    if (isSpeculative) {
      const speculative = new SpeculativeRun(service, cache);
      const calls = new TransactionCalls({ limits, begin: () => speculative }, FIRST_RUN);
      try {
        const result = await run(calls);
        await calls.commit();
        this.#update(speculative.trace, true);
        return result;
      } catch (error) {
        calls.abort();
        if (error instanceof AssertionError || (speculative.isSent && !isRetryable(error))) throw error;
      }
    }
    let trace = new Trace(cache);
    const begin: TransactionService["begin"] = (options) => {
      trace = new Trace(cache);
      return traced(service.begin(options), trace);
    };
    const result = await new TransactionRunner({ limits, begin }, this.#ports).run(run, {});
    this.#update(trace, !isSpeculative && trace.isAsPredicted);
    return result;
  }

  /** Drops the cached rows, because another transaction has changed them. */
  forget(): void {
    this.#cache = undefined;
  }

  #update({ before, after }: Trace, isHit: boolean): void {
    this.#cache = after;
    if (before === undefined) return;
    this.#score = isHit ? Math.min(SCORE_MAX, this.#score + 1) : Math.max(0, this.#score - MISS_PENALTY);
  }
}

const FIRST_RUN = { level: "serializable", run: 1, readOnly: false } as const;
const MISPREDICTED: TransactionOutcome = { type: "retry", why: "changed" };

/** The reads and writes of one attempt, and whether they match the rows cached `before`. */
class Trace {
  readonly before: CachedRows | undefined;
  /** Set by a commit with writes, if all steps of the attempt were reads. */
  after: CachedRows | undefined;
  /** Keys that were read and are cached in `before`. */
  readonly cached: Uint8Array[] = [];
  /** Keys that were read and are not cached, by name. */
  readonly unknown: Map<string, Uint8Array> = new Map();
  readonly written: Rows = new Map();
  readonly #read: Rows = new Map();
  #hasRead = false;
  #hasOtherSteps = false;
  #isMispredicted = false;

  constructor(before: CachedRows | undefined) {
    this.before = before;
  }

  /** True if a commit could validate every prediction, and no read has contradicted one. */
  get isAsPredicted(): boolean {
    return !this.hasDiverged && this.written.size > 0;
  }

  /** The attempt cannot match the predictions, whatever follows. */
  get hasDiverged(): boolean {
    return this.#isMispredicted || this.#hasOtherSteps;
  }

  write(writes: readonly PlainWrite[]): readonly string[] {
    return writes.map(({ key, value }) => {
      const name = keyName(key);
      this.written.set(name, value);
      return name;
    });
  }

  /** Returns the prediction for each key. `found` has the actual values. */
  read(keys: readonly Uint8Array[], found?: readonly (Uint8Array | undefined)[]): readonly (Uint8Array | undefined)[] {
    const isFirst = !this.#hasRead;
    this.#hasRead = true;
    return keys.map((key, i) => {
      const name = keyName(key);
      const predicted = this.before?.rows.get(name);
      const value = found === undefined ? predicted : found[i];
      const isCached = predicted !== undefined || this.before?.rows.has(name) === true;
      if (isCached) this.cached.push(key);
      else this.unknown.set(name, key);
      if (!(isCached || isFirst) || !isSame(predicted, value)) this.#isMispredicted = true;
      this.#read.set(name, value);
      return predicted;
    });
  }

  otherStep(): void {
    this.#hasOtherSteps = true;
  }

  ended(outcome: TransactionOutcome): TransactionOutcome {
    if (outcome.type !== "committed" || this.#hasOtherSteps || this.written.size === 0) return outcome;
    for (const [name, value] of this.written) this.#read.set(name, value);
    this.after = { rows: this.#read, at: outcome.at };
    return outcome;
  }
}

const isSame = (a: Uint8Array | undefined, b: Uint8Array | undefined): boolean =>
  a === b || (a !== undefined && b !== undefined && equalBytes(a, b));

/** The keys of a step that reads without a lock, before anything was written. */
const plainKeys = (writes: readonly PlainWrite[], step: TransactionStep): readonly Uint8Array[] | undefined =>
  step.type === "read" && step.lock === undefined && writes.length === 0 ? step.keys : undefined;

/** An attempt with real reads. */
function traced(plain: PlainTransaction, trace: Trace): PlainTransaction {
  return {
    run: async (writes, step) => {
      const result = await plain.run(writes, step);
      const keys = plainKeys(writes, step);
      if (keys !== undefined && result.type === "values") trace.read(keys, result.values);
      else trace.otherStep();
      return result;
    },
    commit: async (writes) => {
      trace.write(writes);
      return trace.ended(await plain.commit(writes));
    },
    abort: () => plain.abort(),
  };
}

/** A speculative attempt, which sends nothing before its commit. */
class SpeculativeRun implements PlainTransaction {
  readonly trace: Trace;
  readonly #service: TransactionService;
  readonly #at: Timestamp;
  #plain: PlainTransaction | undefined;

  constructor(service: TransactionService, cache: CachedRows) {
    this.trace = new Trace(cache);
    this.#service = service;
    this.#at = cache.at;
  }

  get isSent(): boolean {
    return this.#plain !== undefined;
  }

  run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    const keys = plainKeys(writes, step);
    const values = keys === undefined ? undefined : this.trace.read(keys);
    if (values !== undefined && !this.trace.hasDiverged) return Promise.resolve({ type: "values", values });
    return Promise.resolve({ type: "failed", outcome: MISPREDICTED, isRecoverable: false });
  }

  /** guessed-read/validated-at-commit */
  async commit(writes: readonly PlainWrite[]): Promise<TransactionOutcome> {
    const { trace } = this;
    const names = trace.write(writes);
    if (!trace.isAsPredicted) return MISPREDICTED;
    const absent: Uint8Array[] = [];
    for (const [name, key] of trace.unknown) if (!trace.written.has(name)) absent.push(key);
    const readBefore = { at: this.#at, absent, keys: trace.cached };
    this.#plain = this.#service.begin({ level: "serializable", readBefore });
    const checked = writes.map(({ key, value }, i) => ({ key, value, isNew: trace.unknown.has(names[i] ?? "") }));
    return trace.ended(await this.#plain.commit(checked));
  }

  abort(): void {
    this.#plain?.abort();
  }
}
