/**
 * Snapshots that usually read only a few keys. They use `readOnce`, which costs less CPU time than a transaction.
 *
 * point-snapshot/one-timestamp. All reads have the timestamp of the first one. A scan, or a read that `readOnce`
 *     declines, continues in a transaction at that timestamp, which takes one more round trip.
 */
import { hasCode } from "../base/errors.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type {
  PlainTransaction,
  PlainTransactionOptions,
  PlainWrite,
  StepResult,
  TransactionOutcome,
  TransactionService,
  TransactionStep,
} from "../txn/transaction-service.ts";
import { transactionsAt } from "./past-reads.ts";

/** For `Database.through`. The result is only for `snapshot`. */
export const pointSnapshots = (service: TransactionService): TransactionService =>
  service.readOnce === undefined
    ? service
    : { limits: service.limits, begin: (options) => new PointSnapshot(service, options) };

const ROLLED_BACK: TransactionOutcome = { type: "aborted", why: { type: "rollback" } };
const failed = (outcome: TransactionOutcome): StepResult => ({ type: "failed", outcome, isRecoverable: false });

class PointSnapshot implements PlainTransaction {
  readonly #service: TransactionService;
  readonly #options: PlainTransactionOptions;
  /** Steps run one after the other, as in a transaction. */
  #last: Promise<StepResult> | undefined;
  #at: Timestamp | undefined;
  #transaction: PlainTransaction | undefined;
  #isAborted = false;

  constructor(service: TransactionService, options: PlainTransactionOptions) {
    this.#service = service;
    this.#options = options;
  }

  run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    const run = (): Promise<StepResult> => this.#run(writes, step);
    return (this.#last = this.#last?.then(run, run) ?? run());
  }

  commit(writes: readonly PlainWrite[]): Promise<TransactionOutcome> {
    if (this.#transaction !== undefined || this.#at === undefined) return this.#begin().commit(writes);
    return Promise.resolve({ type: "committed", at: this.#at });
  }

  abort(): void {
    this.#isAborted = true;
    this.#transaction?.abort();
  }

  async #run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    if (step.type === "read" && this.#transaction === undefined && !this.#isAborted) {
      const response = await this.#service.readOnce?.(step.keys, this.#at);
      this.#at ??= response?.at;
      if (response !== undefined) return response;
    }
    if (this.#isAborted) return failed(ROLLED_BACK);
    try {
      return await this.#begin().run(writes, step);
    } catch (error) {
      if (!hasCode(error, "SNAPSHOT_TOO_OLD")) throw error;
      return failed({ type: "retry", why: "forbidden" }); // as in any other snapshot
    }
  }

  /** point-snapshot/one-timestamp */
  #begin(): PlainTransaction {
    const service = this.#at === undefined ? this.#service : transactionsAt(this.#service, this.#at);
    return (this.#transaction ??= service.begin(this.#options));
  }
}
