/**
 * Commits the concurrent transactions that write the same local tablets as one transaction, their *carrier*. They share
 * its timestamp, its record, and its two commands in each tablet.
 * Owns    which transactions share a commit, and what the carrier's outcome means for each.
 * Leaves  the commit to `local-coordinator.ts`. A transaction that cannot share one commits alone.
 * Source  group commit: DeWitt et al. 1984, section 5.2; design/transactions.md#local-transactions.
 *
 * shared-commit/each-checked. Each member is checked separately at the carrier's timestamp, in the step that proposes
 *     the prepares. It holds no lock, so nothing in a tablet refers to its own id.
 * shared-commit/independent. No member writes a key that another one reads or writes. So every order of the members is
 *     a serial order, and their reads are still valid at the timestamp.
 * shared-commit/one-attempt. The carrier has none of the reads, so it never takes another timestamp. Its members commit
 *     alone only if it has certainly failed.
 * shared-commit/same-tablets. All members write the same tablets, so none depends on a tablet that it does not use
 *     (commit/contained-outage).
 *
 * Without shared-commit/independent: T1 reads a and writes b, and T2 reads b and writes a. Neither finds a change at
 * the shared timestamp, and both commit.
 */
import type { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Clock } from "../../ports/clock.ts";
import type { CommitWork } from "../gateway/commit-work.ts";
import type { TransactionOutcome } from "../transaction-service.ts";
import {
  type CoordinatedTransaction,
  commitCarrier,
  type LocalParts,
  localParts,
  type StagedTransaction,
} from "./local-coordinator.ts";
import { SharedPart } from "./local-participant.ts";
import type { LocalTablet } from "./local-tablet.ts";

export interface SharingTransaction extends StagedTransaction {
  /** As `LocalOwner` of `local-transaction.ts`. */
  readonly owner: StagedTransaction["owner"] & { commitAgain(): void; fail(outcome: TransactionOutcome): void };
}

export interface SharedCommitsOptions {
  readonly clock: Pick<Clock, "afterIteration">;
  /** Registers a transaction without a client. `done` gets its outcome, or an error if it has had no effect. */
  readonly carrier: (
    start: Timestamp,
    done: (end: TransactionOutcome | AlthingError) => void,
  ) => CoordinatedTransaction;
}

interface Waiting {
  readonly transaction: SharingTransaction;
  readonly work: CommitWork;
}

interface Member extends LocalParts {
  readonly transaction: SharingTransaction;
}

/** The members of one carrier, and the size of their writes. */
interface Batch {
  readonly tablets: readonly LocalTablet[];
  readonly members: Member[];
  rows: number;
  bytes: number;
}

/** A carrier is no larger than another local transaction. */
const ROWS_MAX = 256;
const BYTES_MAX = 256 * 1024;

export class SharedCommits {
  readonly #options: SharedCommitsOptions;
  #waiting: Waiting[] = [];
  /** The transactions that were offered in this event-loop iteration. */
  #offered = 0;
  /** The last iteration with an offer had several. */
  #isBusy = false;

  constructor(options: SharedCommitsOptions) {
    this.#options = options;
  }

  /** True: it is committed after this event-loop iteration, or its owner gets `commitAgain`. */
  offer(transaction: SharingTransaction, work: CommitWork): boolean {
    const { machine } = transaction;
    // shared-commit/each-checked
    if (machine.state.locks.count + work.locks.length > 0 || work.lease !== undefined) return false;
    if (machine.hasOwnTimestamp || machine.commitOptions.form !== "staged") return false;
    if (this.#offered++ === 0) {
      this.#options.clock.afterIteration(this.#commitAll);
      if (!this.#isBusy) return false; // a single client never waits
    }
    machine.proposed();
    this.#waiting.push({ transaction, work });
    return true;
  }

  readonly #commitAll = (): void => {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#isBusy = this.#offered > 1;
    this.#offered = 0;
    const alone: SharingTransaction[] = [];
    for (const batch of batchesOf(waiting, alone)) this.#commit(batch, alone);
    for (const transaction of alone) commitAlone(transaction);
  };

  /** Adds to `alone` those that the carrier does not take. */
  #commit({ tablets, members }: Batch, alone: SharingTransaction[]): void {
    const proofs = members.length > 1 ? tablets[0]?.proofs : undefined; // of the anchor
    const [start, at] = [proofs?.readTimestamp(), proofs?.commitTimestamp()];
    if (start === undefined || at === undefined) return void alone.push(...members.map((each) => each.transaction));
    const shared = tablets.map(() => new SharedPart());
    const carried: SharingTransaction[] = [];
    for (const { transaction, parts } of members) {
      // shared-commit/each-checked, shared-commit/independent
      const fits = parts.every((part, i) => part.check(at) && shared[i]?.isIndependent(part));
      if (fits) for (const [i, part] of parts.entries()) shared[i]?.add(part, at);
      (fits ? carried : alone).push(transaction);
    }
    if (carried.length === 0) return;
    const carrier = this.#options.carrier(start, (end) => this.#carrierEnded(carried, end));
    commitCarrier(carrier, shared, at);
  }

  /** shared-commit/one-attempt */
  #carrierEnded(members: readonly SharingTransaction[], end: TransactionOutcome | AlthingError): void {
    if (end instanceof Error || end.type === "retry" || end.type === "aborted") {
      // By then the carrier has begun to remove its intents, so they do not reject the members.
      return this.#options.clock.afterIteration(() => members.forEach(commitAlone));
    }
    for (const { machine, owner } of members) {
      if (!machine.isProposed) continue; // its client has stopped waiting
      if (end.type === "committed") owner.runEffects(machine.applied(end.at));
      else owner.fail(end);
    }
  }
}

/** shared-commit/same-tablets. Adds to `alone` those that are in no batch. */
function batchesOf(waiting: readonly Waiting[], alone: SharingTransaction[]): readonly Batch[] {
  const batches: Batch[] = [];
  const byFirstTablet = new Map<LocalTablet | undefined, Batch[]>();
  for (const { transaction, work } of waiting) {
    const found = transaction.machine.isProposed ? localParts(transaction, work) : undefined;
    if (found === undefined) {
      alone.push(transaction);
      continue;
    }
    const { tablets, parts } = found;
    const { size: rows, bytes } = transaction.machine.state.buffer;
    const candidates = byFirstTablet.getOrInsertComputed(tablets[0], () => []);
    let batch = candidates.findLast((each) => isSame(each.tablets, tablets));
    if (batch === undefined || batch.rows + rows > ROWS_MAX || batch.bytes + bytes > BYTES_MAX) {
      batch = { tablets, members: [], rows: 0, bytes: 0 };
      candidates.push(batch);
      batches.push(batch);
    }
    batch.members.push({ transaction, tablets, parts });
    batch.rows += rows;
    batch.bytes += bytes;
  }
  return batches;
}

const isSame = (a: readonly LocalTablet[], b: readonly LocalTablet[]): boolean =>
  a.length === b.length && a.every((tablet, i) => tablet === b[i]);

function commitAlone({ machine, owner }: SharingTransaction): void {
  if (!machine.isProposed) return;
  machine.reopen();
  owner.commitAgain();
}
