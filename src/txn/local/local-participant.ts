/**
 * One tablet's part of a commit over several tablets, at its leader in the coordinator's process.
 * Owns    the entries `prepare`, `decide` and `resolve` of that part.
 * Leaves  the checks to `local-tablet.ts` (local-tablet/validated-once); the locks between the vote and the last entry
 *         to `../tablet/voted-commits.ts`.
 * Source  Gray & Lamport 2006, section 4.
 */
import { assert } from "../../base/assert.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, isOneKey, type KeyRange } from "../../keyspace/key-range.ts";
import { keyName } from "../key-name.ts";
import type { InFlightWrite } from "../tablet/in-flight-writes.ts";
import type { ProposalOutcome } from "../tablet/leader-events.ts";
import { recordReads } from "../tablet/leader-reads.ts";
import { responseFor } from "../tablet/leader-responses.ts";
import { addsData, type Prepare } from "../tablet/tablet-command.ts";
import { encodeCommand } from "../tablet/tablet-command-codec.ts";
import type { TabletLeader } from "../tablet/tablet-leader.ts";
import { hasIntent } from "../tablet/voted-commits.ts";
import type { RequestOf, TabletResponse, TabletWork, TransactionId, Write } from "../tablet-protocol.ts";
import { type Hurried, LocalCommit } from "./local-commit.ts";
import type { LocalDriver } from "./local-driver.ts";

/** What a participant needs of `local-tablet.ts`. */
interface CheckingTablet {
  readonly isServing: boolean;
  has(key: Uint8Array): boolean;
  checked(transaction: TransactionId, work: TabletWork, at: Timestamp): readonly InFlightWrite[] | undefined;
}

interface Part {
  readonly transaction: TransactionId;
  readonly key: Uint8Array;
  readonly work: TabletWork;
}

const NONE: readonly never[] = [];

export class LocalParticipant {
  /** The keys that it writes, and the first of them. */
  readonly keys: readonly Uint8Array[];
  readonly key: Uint8Array;
  readonly work: TabletWork;
  /** Set by `check`. */
  writes: readonly InFlightWrite[] = NONE;
  /** undefined: the prepare is in flight. */
  vote: TabletResponse | undefined;
  readonly #tablet: CheckingTablet;
  readonly #leader: TabletLeader;
  readonly #driver: LocalDriver;
  readonly #transaction: TransactionId;
  /** The leader knows of the votes, and has not been told `ended`. */
  #isVoted = false;

  constructor(tablet: CheckingTablet, leader: TabletLeader, driver: LocalDriver, { transaction, key, work }: Part) {
    this.keys = work.writes.map((write) => write.key);
    this.key = key;
    this.#tablet = tablet;
    this.#leader = leader;
    this.#driver = driver;
    this.#transaction = transaction;
    this.work = work;
  }

  get isServing(): boolean {
    return this.#tablet.isServing;
  }

  /** Whether another transaction waits for one of its locks here. */
  get isContended(): boolean {
    return this.#leader.memory.locks.isAwaited(this.#transaction);
  }

  /** False: the general commit has to wait, or finds what is wrong. Changes nothing. */
  check(at: Timestamp): boolean {
    const leader = this.#leader;
    const { inFlight } = leader.memory;
    const writes = leader.mayCommitLocally(at) ? this.#tablet.checked(this.#transaction, this.work, at) : undefined;
    if (writes === undefined) return false;
    this.writes = writes;
    // local-coordinator/follows-voted
    return writes.every(({ name }) => inFlight.on(name) === undefined || inFlight.on(name)?.local?.voted !== undefined);
  }

  /** Directly after `check`: no later write of what it has read gets a timestamp up to `at`. */
  recordReads(at: Timestamp): void {
    recordReads(this.#leader.memory.timestampCache, this.work, at);
  }

  /** A part of another transaction in the same tablet, with checked writes in key order. */
  carrying(transaction: TransactionId, writes: readonly InFlightWrite[]): LocalParticipant {
    const work = { writes, locks: NONE, absent: NONE, reads: NONE, snapshot: TIMESTAMP_ZERO };
    const key = writes[0]?.key ?? this.key;
    const part = new LocalParticipant(this.#tablet, this.#leader, this.#driver, { transaction, key, work });
    part.writes = writes;
    return part;
  }

  /** Directly after `check`. `staged`: as in the command. `done` is called once, never synchronously. */
  prepare(at: Timestamp, anchor: Uint8Array, staged: readonly Uint8Array[] | undefined, done: () => void): void {
    const transaction = this.#transaction;
    const leader = this.#leader;
    const driver = this.#driver;
    this.recordReads(at);
    const sequence = leader.acceptPrepare(transaction, this.writes, at);
    const work = { writes: this.work.writes, locks: NONE, absent: NONE, reads: NONE, snapshot: at };
    const { term } = leader;
    const command: Prepare<Write> = { type: "prepare", term, transaction, attempt: 1, at, anchor, staged, work };
    driver.submit(encodeCommand(command), !addsData(command), (outcome) => {
      driver.step({ type: "prepared-locally", transaction, sequence, outcome });
      this.vote = voteOf(outcome);
      done();
    });
  }

  /** All tablets have voted yes. */
  voted(coordinator: Hurried): void {
    this.#isVoted = true;
    this.#driver.step({ type: "voted", transaction: this.#transaction, coordinator });
  }

  /** False if recovery or a planned change has come in between. */
  get mayEnd(): boolean {
    const { memory } = this.#leader;
    if (!this.#tablet.isServing) return false;
    try {
      return this.writes.every(({ key }) => hasIntent(memory, this.#transaction, key));
    } catch (error) {
      this.#driver.contain(error);
      return false;
    }
  }

  /** Directly after `mayEnd`. `done` is called once, never synchronously: with true if the intents are resolved. */
  end(
    command: RequestOf<"decide" | "resolve">,
    at: Timestamp,
    coordinator: Hurried,
    done: (isResolved: boolean) => void,
  ): void {
    const driver = this.#driver;
    this.#isVoted = true;
    const commit = new LocalCommit(at, this.key, { coordinator, keys: this.keys });
    commit.isReleased = true;
    driver.deferred.defer(encodeCommand(command), (outcome) => {
      const result = outcome.type === "committed" ? outcome.result : undefined;
      const isDone = result?.type === "done" || (result?.type === "decided" && result.decision.type === "committed");
      // A decision resolves only the keys that its tablet still has.
      const isResolved = isDone && this.keys.every((key) => this.#tablet.has(key));
      this.leave(coordinator);
      commit.end(isResolved);
      done(isResolved);
    });
    driver.step({ type: "ending", transaction: this.#transaction, writes: this.writes, commit, coordinator });
  }

  /** Proposes what the tablet has deferred. */
  flush(): void {
    this.#driver.deferred.flush();
  }

  /** The coordinator proposes nothing further here. */
  leave(coordinator: Hurried): void {
    if (!this.#isVoted) return;
    this.#isVoted = false;
    this.#driver.step({ type: "ended", transaction: this.#transaction, coordinator });
  }
}

/** The parts that the members of a shared commit have in one tablet (`shared-commits.ts`). */
export class SharedPart {
  readonly #writes = new Map<string, InFlightWrite>();
  #last: LocalParticipant | undefined;

  /** shared-commit/independent, after `check`, which has rejected a write of what an earlier member has read. */
  isIndependent({ writes, work }: LocalParticipant): boolean {
    if (writes.some(({ name }) => this.#writes.has(name))) return false;
    for (const key of work.absent) if (this.#writes.has(keyName(key))) return false;
    return !work.reads.some((range) => this.#hasWriteIn(range));
  }

  #hasWriteIn(range: KeyRange): boolean {
    if (isOneKey(range)) return this.#writes.has(keyName(range.from));
    return this.#writes.values().some(({ key }) => containsKey(range, key));
  }

  add(part: LocalParticipant, at: Timestamp): void {
    part.recordReads(at);
    for (const write of part.writes) this.#writes.set(write.name, write);
    this.#last = part;
  }

  participant(carrier: TransactionId): LocalParticipant {
    assert(this.#last !== undefined, "shared-commit/same-tablets: each member has a part in each tablet");
    const writes = [...this.#writes.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
    return this.#last.carrying(carrier, writes);
  }
}

function voteOf(outcome: ProposalOutcome): TabletResponse {
  if (outcome.type === "committed") return responseFor(outcome.result);
  return outcome.type === "rejected" ? { type: "unavailable", why: outcome.why } : outcome;
}
