/**
 * Charges what the sessions of a node cache for each other, such as compiled routines, to the user who has built it.
 * Source  longest queue drop: Suter et al. 1998, "Design considerations for supporting TCP with per-flow queueing".
 *
 * charged-cache/largest-holder-pays. A value that does not fit evicts the oldest values of the user who holds most. So
 *     nothing is rejected, and one user can neither fill the heap nor evict the values of those who hold less.
 */
import { assert } from "../../base/assert.ts";
import type { Account, Resource } from "../../base/ledger.ts";

/** Its owner keeps it for as long as the value may be needed. */
export interface CacheSlot<Value> {
  /** Undefined after the eviction. */
  value: Value | undefined;
}

interface Charge {
  /** Weak, because a value can refer to a catalog version that is no longer in use. */
  readonly slot: WeakRef<CacheSlot<unknown>>;
  readonly bytes: number;
  readonly onEvicted: () => void;
}

export class ChargedCache {
  readonly #resource: Resource;
  /** The oldest first. */
  readonly #charges = new Map<Account, Set<Charge>>();

  constructor(resource: Resource) {
    this.#resource = resource;
  }

  /** A value above the whole share is kept too, until the next one arrives. */
  add<Value>(account: Account, value: Value, bytes: number, onEvicted: () => void): CacheSlot<Value> {
    const slot = { value };
    if (!Number.isFinite(this.#resource.spec.max)) return slot;
    while (this.#charges.size > 0 && !this.#resource.fits(account, bytes)) this.#evictOne();
    this.#resource.charge(account, bytes);
    // oxlint-disable-next-line no-restricted-globals -- only a slot that no caller can read is collected
    const charge = { slot: new WeakRef(slot), bytes, onEvicted };
    this.#charges.set(account, (this.#charges.get(account) ?? new Set<Charge>()).add(charge));
    return slot;
  }

  /** charged-cache/largest-holder-pays */
  #evictOne(): void {
    const resource = this.#resource;
    const [account, charges] = [...this.#charges].reduce((a, b) =>
      resource.heldBy(b[0]) > resource.heldBy(a[0]) ? b : a,
    );
    const [oldest] = charges;
    assert(oldest !== undefined, "an account without charges is not listed");
    charges.delete(oldest);
    if (charges.size === 0) this.#charges.delete(account);
    resource.release(account, oldest.bytes);
    const slot = oldest.slot.deref();
    if (slot !== undefined) slot.value = undefined;
    oldest.onEvicted();
  }
}
