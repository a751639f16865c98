/**
 * A tablet's leader, as the transactions in its own process use it: synchronous calls on the lock table, the timestamp
 * cache and the writes in flight, which they share with all other transactions.
 * Owns    which version a local lock sees, and the checks of a local commit.
 * Leaves  what a transaction has done to `local-transaction.ts`; everything that waits to `../tablet/tablet-leader.ts`.
 * Source  Bernstein & Goodman 1981, section 4.
 *
 * local-tablet/validated-once. The leader checks a local commit against its state, its locks and all its entries in
 *     flight, and proposes it in the same step. So replicas check only what other entries can change in between: the
 *     term, the range, the horizon and the predecessors.
 * local-tablet/held-locks. A key that the transaction has locked continuously needs no look-up at the commit. No other
 *     transaction can have written it, except for a predecessor.
 * local-tablet/newest-timestamp. The timestamp of a local commit is above that of every write that the leader has
 *     accepted, and of every read of its keys. A commit with another timestamp takes the general path.
 */
import type { Account } from "../../base/ledger.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, containsRange, type KeyRange } from "../../keyspace/key-range.ts";
import type { CommitWork } from "../gateway/commit-work.ts";
import { strengthsConflict } from "../lock-strength.ts";
import type { InFlightWrite } from "../tablet/in-flight-writes.ts";
import type { ProposalOutcome } from "../tablet/leader-events.ts";
import { evaluateRead, isBlocked, type LeaderMemory, recordReads } from "../tablet/leader-reads.ts";
import type { LocalProofs } from "../tablet/local-proofs.ts";
import { workError } from "../tablet/request-check.ts";
import { strengthOfWrite, valueOf } from "../tablet/stored-value.ts";
import { addsData, type CheckedCommit } from "../tablet/tablet-command.ts";
import { encodeCommand } from "../tablet/tablet-command-codec.ts";
import type { TabletLeader } from "../tablet/tablet-leader.ts";
import { intentOn } from "../tablet/transaction-records.ts";
import { isWithin, validate } from "../tablet/validation.ts";
import type {
  DrawRequest,
  LockEpoch,
  LockStrength,
  RequestOf,
  TabletResponse,
  TabletWork,
  Tickets,
  TransactionId,
  Write,
} from "../tablet-protocol.ts";
import { LocalCommit } from "./local-commit.ts";
import type { LocalDriver } from "./local-driver.ts";
import { LocalParticipant } from "./local-participant.ts";
import { type LocalScan, scanLocally } from "./local-scan.ts";

/** An addition to a `TabletLink`. */
export interface LocalLink {
  /** The leader of the key's tablet, if it is in this process. Absent: there are no local transactions. */
  localTablet?(key: Uint8Array): LocalTablet | undefined;
}

/** What is done with a key without a value (`row`: it is not locked), and with one that has a value (`reserve`). */
export type LockRule = "row" | "key" | "reserve";

export interface LocalLocker {
  readonly id: TransactionId;
  readonly lockEpoch: LockEpoch;
  readonly account: Account | undefined;
}

/** The newest version of a key. */
export interface LocalGrant {
  readonly value: Uint8Array | undefined;
  readonly seen: Timestamp;
  /** 0: the rule has left the key unlocked. */
  readonly grant: number;
  /** local-commit/early-release */
  readonly predecessor: LocalCommit | undefined;
}

const NO_WRITES: readonly Write[] = [];

export class LocalTablet {
  readonly proofs: LocalProofs;
  readonly #leader: TabletLeader;
  readonly #memory: LeaderMemory;
  readonly #driver: LocalDriver;

  constructor(leader: TabletLeader, driver: LocalDriver) {
    this.proofs = driver.proofs;
    this.#leader = leader;
    this.#memory = leader.memory;
    this.#driver = driver;
  }

  get isCurrent(): boolean {
    return this.#driver.isCurrent();
  }

  /** The condition of all other calls. */
  get isServing(): boolean {
    return this.#leader.servesLocally && this.#driver.isFree() && this.#driver.isCurrent();
  }

  has(key: Uint8Array): boolean {
    const { state, limits } = this.#memory;
    return key.length <= limits.keyBytesMax && containsKey(state.range, key);
  }

  noteUse(key: Uint8Array): void {
    this.#driver.noteUse(key);
  }

  hasRange(range: KeyRange): boolean {
    return containsRange(this.#memory.state.range, range);
  }

  /** The caller proves the leadership afterwards (tablet-server/read-then-proof). */
  read(request: RequestOf<"read" | "scan">): TabletResponse | "written" | "general" {
    try {
      const found = evaluateRead(this.#memory, request);
      return isBlocked(found) ? "written" : found;
    } catch (error) {
      this.#driver.contain(error);
      return "general";
    }
  }

  /** The same. The range is within the tablet's. */
  scan(scan: LocalScan, at: Timestamp, own: readonly Write[]): ReturnType<typeof scanLocally> {
    try {
      return scanLocally(this.#memory, scan, at, own);
    } catch (error) {
      this.#driver.contain(error);
      return "general";
    }
  }

  /** The same. */
  draw(request: DrawRequest): Tickets | undefined {
    try {
      const response = this.#leader.drawNow(request);
      return response?.type === "tickets" ? response : undefined;
    } catch (error) {
      this.#driver.contain(error);
      return undefined;
    }
  }

  lock(
    locker: LocalLocker,
    key: Uint8Array,
    strength: LockStrength,
    rule: LockRule,
  ): LocalGrant | "locked" | "general" {
    try {
      return this.#driver.admits(locker.id) ? this.#lock(locker, key, strength, rule) : "general";
    } catch (error) {
      this.#driver.contain(error);
      return "general";
    }
  }

  #lock(
    { id, lockEpoch, account }: LocalLocker,
    key: Uint8Array,
    strength: LockStrength,
    rule: LockRule,
  ): LocalGrant | "locked" | "general" {
    const { state, locks, inFlight, latin1 } = this.#memory;
    const name = latin1(key);
    const slot = inFlight.newest(name);
    const follows =
      slot?.entry.local !== undefined && strengthsConflict(strength, inFlight.strengthOn(name) ?? "update");
    const predecessor = follows ? slot.entry.local : undefined;
    const newest = follows ? undefined : state.latest(key);
    const value = follows ? slot.write.value : newest?.value && valueOf(newest.value);
    const seen = predecessor?.at ?? newest?.timestamp ?? TIMESTAMP_ZERO;
    if (value === undefined && rule === "row") return { value, seen, grant: 0, predecessor: undefined };
    // This lock does not exclude a writer, whose commit may have been acknowledged before its resolution.
    if (strength === "key-share" && (state.runs.length > 0 || intentOn(state, key) !== undefined)) return "general";
    if (value !== undefined && rule === "reserve") {
      // Its holder may delete the key, and a wait for that has its own rule (row-lock/arbiter).
      return this.#isHeld(id, key, name, strength) ? "general" : { value, seen, grant: 0, predecessor };
    }
    let grant = locks.acquireLocally(id, key, name, strength, lockEpoch, account);
    if (grant === "locked" && !this.#isHeld(id, key, name, strength))
      grant = locks.acquireLocally(id, key, name, strength, lockEpoch, account);
    if (typeof grant === "number") return { value, seen, grant, predecessor };
    return grant === "full" ? "general" : "locked";
  }

  /** local-commit/early-release: whether another transaction has a conflicting lock that it cannot release yet. */
  #isHeld(transaction: TransactionId, key: Uint8Array, name: string, strength: LockStrength): boolean {
    const { locks, inFlight } = this.#memory;
    for (;;) {
      const holder = locks.localConflict(transaction, key, name, strength);
      if (holder === undefined) return false;
      const commit = inFlight.ofTransaction(holder)?.local;
      if (commit === undefined || commit.isReleased) return true;
      this.#release(holder, commit);
    }
  }

  #release(transaction: TransactionId, commit: LocalCommit): void {
    commit.isReleased = true;
    this.#driver.step({ type: "release", transaction });
  }

  /** Whether the transaction's waiting lock request follows local commits, as `lock` does. */
  setFollowing(transaction: TransactionId, follows: boolean): void {
    this.#memory.locks.setFollowing(transaction, follows);
  }

  /**
   * Proposes the writes. undefined: nothing was done, and the general commit has to wait, or finds what is wrong.
   * `predecessors`: those that have not ended, all in this tablet. `done` is called once, never synchronously.
   */
  commit(
    work: CommitWork,
    predecessors: CheckedCommit<Write>["predecessors"],
    done: (commit: LocalCommit, outcome: ProposalOutcome) => void,
  ): LocalCommit | undefined {
    const { transaction, lease } = work;
    const leader = this.#leader;
    const driver = this.#driver;
    const { locks, timestampCache } = this.#memory;
    const at = this.proofs.commitTimestamp();
    // commit/within-lease, local-tablet/newest-timestamp
    if (at === undefined || (lease !== undefined && lease.check(at) !== "valid") || !leader.mayCommitLocally(at))
      return undefined;
    const writes = this.checked(transaction, work, at);
    const first = writes?.[0];
    if (writes === undefined || first === undefined) return undefined;
    const commit = new LocalCommit(at, first.key);
    recordReads(timestampCache, work, at);
    const sequence = leader.acceptLocal(transaction, writes, commit);
    const command: CheckedCommit<Write> = { type: "commit", term: leader.term, at, writes: work.writes, predecessors };
    driver.submit(encodeCommand(command), !addsData(command), (outcome) => {
      if (outcome.type === "unknown") {
        commit.isAbandoned = true;
        // Nothing would release them if the entry is applied later.
        if (work.locks.length > 0) this.#release(transaction, commit);
      }
      driver.step({ type: "committed-locally", transaction, sequence, outcome });
      done(commit, outcome);
    });
    if (locks.isAwaited(transaction)) this.#release(transaction, commit);
    return commit;
  }

  /** Its part of a commit over several tablets. `key`: the first that it writes. */
  participant(transaction: TransactionId, key: Uint8Array, work: TabletWork): LocalParticipant {
    return new LocalParticipant(this, this.#leader, this.#driver, { transaction, key, work });
  }

  /** local-tablet/validated-once. undefined: the work cannot be proposed now. */
  checked(transaction: TransactionId, work: TabletWork, at: Timestamp): readonly InFlightWrite[] | undefined {
    try {
      return this.#checked(transaction, work, at);
    } catch (error) {
      this.#driver.contain(error);
      return undefined;
    }
  }

  #checked(transaction: TransactionId, work: TabletWork, at: Timestamp): readonly InFlightWrite[] | undefined {
    const { state, limits, locks, inFlight, conflicts, timestampCache, latin1 } = this.#memory;
    const { absent, reads, snapshot } = work;
    if (!isWithin(state.range, work) || workError(work, limits) !== undefined) return undefined;
    // local-tablet/held-locks. A prepared run takes its locks without the lock table.
    const trustsLocks = state.runs.length === 0;
    const writes: InFlightWrite[] = [];
    for (const write of work.writes) {
      const { key, value } = write;
      const name = latin1(key);
      const strength = strengthOfWrite(write);
      const earlier = inFlight.on(name);
      if (earlier !== undefined && earlier.local?.isAbandoned !== false) return undefined;
      if (timestampCache.isReadAt(key, at)) return undefined; // tablet-leader/no-write-below-read
      if (!trustsLocks || !locks.covers(transaction, name, strength)) {
        if (intentOn(state, key) !== undefined) return undefined;
        if (locks.localConflict(transaction, key, name, strength) !== undefined) return undefined;
      }
      writes.push({ key, name, strength, value });
    }
    const others = trustsLocks ? work.locks.filter((lock) => !locks.isHeld(transaction, lock)) : work.locks;
    const rest = { writes: NO_WRITES, locks: others, absent, reads, snapshot };
    if (others.length + absent.length + reads.length > 0) {
      if (conflicts.findInFlight({ transaction, at, work: rest }, []) !== undefined) return undefined;
      if (locks.rejectionOf(transaction, rest) !== undefined) return undefined;
    }
    return validate(state, { transaction, attempt: undefined, at, work: rest }) === undefined ? writes : undefined;
  }
}
