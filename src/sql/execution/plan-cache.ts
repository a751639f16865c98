/** An LRU cache of plans, shared by all sessions of a node. Most statements take longer to plan than to run. */

/** Plans are a few kilobytes each. */
const PLANS_MAX = 2_000;
/** Longer statements are seldom repeated, and their trees are large. */
const TEXT_MAX = 20_000;
/**
 * Limits the total length of the cached SQL texts. A plan takes a few hundred times the memory of its text. Example:
 * `id IN (…)` with a thousand numbers that differ each time.
 */
const TEXTS_MAX = 1024 * 1024;

export type Plans = Pick<PlanCache, "mayKeep" | "get">;

/**
 * Holds the plan of a statement that is too large for the cache from Parse until Execute, so that it is not planned
 * twice. One per session.
 */
export class DescribedPlan {
  #kept: { readonly key: string; readonly plan: object } | undefined;

  readonly keeping: Plans = {
    mayKeep: () => true,
    get: (key, make) => {
      const { plan, isReusable } = make();
      this.#kept = isReusable ? { key, plan } : undefined;
      return plan;
    },
  };

  readonly taking: Plans = {
    mayKeep: () => this.#kept !== undefined,
    get: <T extends object>(key: string, make: () => { readonly plan: T }): T => {
      const kept = this.#kept;
      this.#kept = undefined;
      return kept?.key === key ? (kept.plan as T) : make().plan; // a key belongs to one kind of plan
    },
  };
}

export class PlanCache {
  readonly #plans = new Map<string, unknown>();
  /** Includes evicted plans, which sessions may still use. */
  readonly #kept = new WeakSet<object>();
  #length = 0;

  /** Whether a lookup is worthwhile: comparing a key of several megabytes is slow. */
  mayKeep(text: string): boolean {
    return text.length <= TEXT_MAX;
  }

  /** Whether the plan was cached. Such a plan depends only on its key, so it is reusable. */
  hasKept(plan: object): boolean {
    return this.#kept.has(plan);
  }

  /** `make` also reports whether the plan is reusable. */
  get<T extends object>(key: string, make: () => { readonly plan: T; readonly isReusable: boolean }): T {
    const known = this.#plans.get(key);
    if (known !== undefined) {
      this.#plans.delete(key);
      this.#plans.set(key, known);
      return known as T; // a key belongs to one kind of plan
    }
    const { plan, isReusable } = make();
    if (isReusable && key.length <= TEXT_MAX) this.#keep(key, plan);
    return plan;
  }

  #keep(key: string, plan: object): void {
    this.#kept.add(plan);
    this.#plans.set(key, plan);
    this.#length += key.length;
    for (const oldest of this.#plans.keys()) {
      if (this.#plans.size <= PLANS_MAX && this.#length <= TEXTS_MAX) return;
      this.#plans.delete(oldest);
      this.#length -= oldest.length;
    }
  }
}
