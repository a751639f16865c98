/**
 * Implements `txn/tablet/local-proofs.ts` for the tablets of one node.
 * Owns    which moments are confirmed; batching the confirmations of one event-loop iteration.
 * Leaves  the messages to `leadership-proofs.ts`; unproved commit timestamps to `oracle-delegations.ts`.
 *
 * tablet-proofs/began-after. A moment is confirmed only by a proof that began after it.
 * tablet-proofs/same-terms. A moment is never confirmed once the tablet's term has changed, or once this node has lost
 *     the oracle. If it leads again, its proof says nothing about the time in between.
 * tablet-proofs/paced. A proof waits for the one in flight, for at most `PACED_MS`. So proofs grow with the load
 *     instead of becoming more frequent, and a slow link or a tablet without a quorum hardly delays the next one.
 */
import { type GroupId, META_GROUP } from "../../base/ids.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { TimestampOracle } from "../../coordination/timestamps/timestamp-oracle.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { LocalProofs } from "../../txn/tablet/local-proofs.ts";
import type { Claim, LeadershipProofs, ProvableGroup } from "./leadership-proofs.ts";
import type { OracleDelegations } from "./oracle-delegations.ts";

export interface NodeProofsOptions {
  readonly clock: Pick<Clock, "afterIteration" | "timer">;
  readonly meta: ProvableGroup;
  readonly oracle: Pick<TimestampOracle, "takeUnproved">;
  readonly proofs: Pick<LeadershipProofs, "prove">;
  readonly delegations: Pick<OracleDelegations, "use" | "request">;
}

interface Waiter {
  readonly moment: number;
  readonly done: (isConfirmed: boolean) => void;
}

/** One tablet's part of a confirmation. */
interface TabletClaim extends Claim {
  readonly ended: (isProved: boolean) => void;
}

const PACED_MS = 2;

/** What the tablets of a node share. */
export class NodeProofs {
  readonly options: NodeProofsOptions;
  #due: (() => TabletClaim)[] = [];
  #inFlight = 0;
  /** Set while the due claims wait for a proof in flight. */
  #paced: Timer | undefined;
  readonly #proveAll = (): void => {
    const { meta, proofs } = this.options;
    this.#paced = undefined;
    this.#inFlight++;
    const claims = this.#due.map((begin) => begin());
    this.#due = [];
    const { term, isReadyLeader } = meta;
    const oracle: Claim = { id: META_GROUP, group: meta, term, isProved: isReadyLeader ? undefined : true };
    proofs.prove([oracle, ...claims], () => {
      this.#inFlight--;
      if (this.#paced !== undefined) {
        this.#paced.cancel();
        this.#paced = undefined;
        this.options.clock.afterIteration(this.#proveAll);
      }
      for (const { ended, isProved } of claims) ended(isProved === true && oracle.isProved === true);
    });
  };

  constructor(options: NodeProofsOptions) {
    this.options = options;
  }

  /** Calls `begin` after this event-loop iteration, and proves its claim together with the oracle's. */
  schedule(begin: () => TabletClaim): void {
    if (this.#due.push(begin) > 1) return;
    if (this.#inFlight === 0) this.options.clock.afterIteration(this.#proveAll);
    else this.#paced = this.options.clock.timer(PACED_MS, this.#proveAll);
  }
}

export class TabletProofs implements LocalProofs {
  readonly #tablet: GroupId;
  readonly #group: ProvableGroup;
  readonly #node: NodeProofs;
  readonly #options: NodeProofsOptions;
  readonly #used: (isCommit: boolean) => void;
  /** The terms in which this node led when it last looked. 0: it did not. */
  #term = 0;
  #oracleTerm = 0;
  #lastMoment = 0;
  /** tablet-proofs/same-terms: moments up to here can no longer be confirmed. */
  #lostUpTo = 0;
  #waiting: Waiter[] = [];

  /** `used` is called for each moment and each commit, as a measure of the load. */
  constructor(tablet: GroupId, group: ProvableGroup, node: NodeProofs, used: (isCommit: boolean) => void) {
    this.#tablet = tablet;
    this.#group = group;
    this.#node = node;
    this.#options = node.options;
    this.#used = used;
  }

  readTimestamp(): Timestamp | undefined {
    const first = this.#options.oracle.takeUnproved(1);
    return first === undefined ? undefined : timestamp(first);
  }

  commitTimestamp(): Timestamp | undefined {
    const { meta, oracle, delegations } = this.#options;
    this.#used(true);
    const first = oracle.takeUnproved(1);
    if (first === undefined) return undefined;
    if (delegations.use(this.#tablet, this.#group.term, meta.term) || meta.mayReadNow()) return timestamp(first);
    delegations.request(this.#tablet);
    return undefined;
  }

  moment(): number {
    this.#used(false);
    this.#follow();
    return ++this.#lastMoment;
  }

  isConfirmedNow(): boolean {
    const { meta } = this.#options;
    this.#used(false);
    return this.#group.mayReadNow() && (meta.mayReadNow() || !meta.isReadyLeader);
  }

  whenConfirmed(moment: number, done: (isConfirmed: boolean) => void): void {
    if (this.#waiting.push({ moment, done }) === 1) this.#node.schedule(this.#begin);
  }

  readonly #begin = (): TabletClaim => {
    this.#follow();
    const waiting = this.#waiting;
    const lostUpTo = this.#lostUpTo;
    this.#waiting = []; // tablet-proofs/began-after
    const ended = (isProved: boolean): void => {
      for (const { moment, done } of waiting) done(isProved && moment > lostUpTo);
    };
    const term = this.#term;
    return { id: this.#tablet, group: this.#group, term, isProved: term === 0 ? false : undefined, ended };
  };

  /** tablet-proofs/same-terms */
  #follow(): void {
    const group = this.#group;
    const { meta } = this.#options;
    const term = group.isReadyLeader ? group.term : 0;
    const oracleTerm = meta.isReadyLeader ? meta.term : 0;
    if (term !== this.#term || (oracleTerm !== this.#oracleTerm && this.#oracleTerm !== 0))
      this.#lostUpTo = this.#lastMoment;
    this.#term = term;
    this.#oracleTerm = oracleTerm;
  }
}
