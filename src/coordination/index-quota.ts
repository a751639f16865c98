/**
 * The quota on the memory of etcd's data. Values are on disk, but every member has all keys, their revisions and all
 * leases in memory.
 * Source  etcd's `--quota-backend-bytes`.
 *
 * index-quota/alarm. A member whose index has reached its quota proposes no write that needs space, and raises NOSPACE
 *     (`member-alarms.ts`) until deletions and a compaction have made room. Commands are rejected only by the alarm in
 *     the log, so members with different quotas never diverge.
 * index-quota/rationed. Keys have no owner, so no user has a share of the whole quota. Instead its last ninth is
 *     rationed: a user who may write only some keys can add a sixteenth of that through each node. So such a user is
 *     rejected before the alarm stops the others.
 */
import type { Account, Usage } from "../base/ledger.ts";
import type { Store } from "./store/store.ts";

/** The memory of a key without its name, of one revision, and of a lease with its timer. */
const KEY_BYTES = 200;
const RECORD_BYTES = 24;
const LEASE_BYTES = 500;
/** A `Map` has at most 2^24 entries. The index may have as many deleted keys again (`Mvcc.footprint`). */
const ENTRIES_MAX = 8_000_000;
const RATIONED_SHARE = 1 / 9;
const RATIONS = 16;

export class IndexQuota implements Usage {
  readonly spec: Usage["spec"];
  rejections = 0;
  /** index-quota/rationed: what each user has added. */
  readonly holders: Map<Account, number> = new Map();
  readonly #store: Store;

  /** `bytesMax` 0: only the number of keys and leases is limited. */
  constructor(store: Store, bytesMax: number) {
    this.#store = store;
    this.spec = { name: "etcd_index_bytes", max: bytesMax > 0 ? bytesMax : Number.POSITIVE_INFINITY };
  }

  /** An estimate, in bytes. It includes deleted keys until they are compacted. */
  get used(): number {
    const { mvcc, leases } = this.#store;
    const { keys, nameBytes, records } = mvcc.footprint;
    return nameBytes + KEY_BYTES * keys + RECORD_BYTES * records + LEASE_BYTES * leases.size;
  }

  /** index-quota/alarm */
  get isReached(): boolean {
    return this.#share >= 1;
  }

  get isRationed(): boolean {
    const isRationed = this.#share >= 1 - RATIONED_SHARE;
    if (!isRationed && this.holders.size > 0) this.holders.clear();
    return isRationed;
  }

  get #share(): number {
    const { mvcc, leases } = this.#store;
    return Math.max(this.used / this.spec.max, Math.max(mvcc.footprint.keys, leases.size) / ENTRIES_MAX);
  }

  /** Charges the puts of these keys while `isRationed`. A lease counts as a new, empty key. False: it is rejected. */
  tryRation(account: Account, keys: readonly Uint8Array[]): boolean {
    if (keys.length === 0) return true;
    const { mvcc } = this.#store;
    let held = this.holders.get(account) ?? 0;
    for (const key of keys) {
      if (key.length === 0) held += LEASE_BYTES;
      else held += RECORD_BYTES + (mvcc.isIndexed(key) ? 0 : KEY_BYTES + key.length);
    }
    const fits = held <= (Math.min(this.spec.max, ENTRIES_MAX * KEY_BYTES) * RATIONED_SHARE) / RATIONS;
    if (fits) this.holders.set(account, held);
    else this.rejections++;
    return fits;
  }
}
