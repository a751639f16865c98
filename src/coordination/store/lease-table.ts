/**
 * The replicated part of leases: which leases exist, and which keys belong to them. It has no clock. The leader's
 * `Lessor` decides when a lease ends, and proposes a command for that.
 */
import { assert } from "../../base/assert.ts";
import type { KeyEntry } from "./key-index.ts";

export interface Lease {
  readonly id: bigint;
  /** The number of its grant, which distinguishes it from other leases with the same id. 0: imported from etcd. */
  readonly serial: number;
  /** The full TTL, in seconds. */
  readonly ttl: number;
  /** The remaining time of the last lease checkpoint, in seconds. 0: there is none, so the full TTL applies. */
  remainingTtl: number;
  /** Identifies the user who granted it. Empty: it was granted in the process of a node. */
  readonly owner: string;
  readonly keys: Set<KeyEntry>;
}

/** Notified of applied lease changes. This node's lessor implements it. */
export interface LeaseListener {
  granted(lease: Lease): void;
  /** Called before the lease's keys are deleted, and again when it is removed. */
  revoked(id: bigint): void;
  /** The whole table was replaced. */
  reset(): void;
}

export class LeaseTable {
  #leases = new Map<bigint, Lease>();
  listener: LeaseListener | undefined;
  /** The serial of the newest grant. */
  lastSerial = 0;
  /** The ids of the leases that changed since the last checkpoint of the store. */
  #changed = new Set<bigint>();

  get size(): number {
    return this.#leases.size;
  }

  /** With `owner`, a lease that another user has granted is not found. */
  get(id: bigint, owner = ""): Lease | undefined {
    const lease = this.#leases.get(id);
    return owner === "" || lease?.owner === owner ? lease : undefined;
  }

  /** Sorted by id. */
  all(): Lease[] {
    return [...this.#leases.values()].sort((a, b) => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0));
  }

  /** The oldest leases, without sorting all of them. */
  first(limit: number): Lease[] {
    const first: Lease[] = [];
    for (const lease of this.#leases.values()) {
      if (first.length === limit) break;
      first.push(lease);
    }
    return first;
  }

  grant(id: bigint, ttl: number, owner: string): Lease {
    const lease = this.load({ id, serial: ++this.lastSerial, ttl, remainingTtl: 0, owner });
    this.#changed.add(id);
    this.listener?.granted(lease);
    return lease;
  }

  /** Adds a lease from a checkpoint or a snapshot. The listener is not called. */
  load({ id, serial, ttl, remainingTtl, owner }: Omit<Lease, "keys">): Lease {
    assert(!this.#leases.has(id), "a lease is granted once", { id });
    const lease: Lease = { id, serial, ttl, remainingTtl, owner, keys: new Set() };
    this.#leases.set(id, lease);
    return lease;
  }

  checkpoint(id: bigint, serial: number, remainingTtl: number): void {
    const lease = this.#leases.get(id);
    if (lease?.serial !== serial) return; // lessor/same-grant
    lease.remainingTtl = remainingTtl;
    this.#changed.add(id);
  }

  /** Removes a lease. The caller must have deleted its keys. */
  revoke(id: bigint): void {
    this.#leases.delete(id);
    this.#changed.add(id);
    this.listener?.revoked(id);
  }

  attach(id: bigint, entry: KeyEntry): void {
    if (id !== 0n) this.#leases.get(id)?.keys.add(entry);
  }

  detach(id: bigint, entry: KeyEntry): void {
    if (id !== 0n) this.#leases.get(id)?.keys.delete(entry);
  }

  clear(): void {
    this.#leases = new Map();
    this.#changed = new Set();
  }

  /** Must be called after the leases of a checkpoint or a snapshot were loaded. */
  announceReset(): void {
    this.listener?.reset();
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  /** The ids that changed since the last call, for a checkpoint. If it fails, the caller must return them. */
  takeChanges(): ReadonlySet<bigint> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }

  returnChanges(changed: ReadonlySet<bigint>): void {
    for (const id of changed) this.#changed.add(id);
  }
}
