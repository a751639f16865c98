/**
 * Notifies listeners of the current leader, and of whether this node is a ready leader.
 * Owns    detecting a leader change after a step; readiness. A leader is ready once it has applied an entry of its own
 *         term, because then it has every committed entry (Ongaro & Ousterhout 2014, section 8). It stays ready until
 *         it loses leadership.
 */
import type { LogIndex, NodeId } from "../base/ids.ts";
import type { CoreDriver } from "./driver.ts";

export interface LeaderTrackerPort {
  readonly state: { readonly applied: LogIndex; readonly isComplete: boolean; readonly isBehind: boolean };
  /** There is another leader, or none. */
  leaderChanged(): void;
  /** This node is the leader, and has just become ready. */
  becameReady(): void;
}

export class LeaderTracker {
  readonly #driver: CoreDriver;
  readonly #port: LeaderTrackerPort;
  readonly #listeners = new Set<() => void>();
  #lastLeader: NodeId | undefined;
  #ready = false;

  constructor(driver: CoreDriver, port: LeaderTrackerPort) {
    this.#driver = driver;
    this.#port = port;
  }

  get isReady(): boolean {
    return this.#ready && this.#driver.isLeader;
  }

  /** Calls `listener` when leader, members, readiness or disk space change. Returns a function that removes it. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  changed(): void {
    // A copy, because the loop would not end if each listener added another.
    for (const listener of Array.from(this.#listeners)) if (this.#listeners.has(listener)) listener();
  }

  /** Called after each step of the core. */
  stepped(): void {
    const { leader } = this.#driver;
    if (leader !== this.#lastLeader) {
      this.#lastLeader = leader;
      this.#port.leaderChanged();
      this.changed();
      this.#driver.scheduleBatch();
    }
    this.checkReady();
  }

  checkReady(): void {
    const { isLeader, core } = this.#driver;
    if (isLeader === this.#ready) return; // a ready leader stays ready until it stops leading
    const { applied, isComplete, isBehind } = this.#port.state;
    const ready = isLeader && isComplete && !isBehind && core.startAt(applied)?.term === core.term;
    if (ready === this.#ready) return;
    this.#ready = ready;
    this.changed();
    if (ready) this.#port.becameReady();
  }
}
