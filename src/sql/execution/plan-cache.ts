/**
 * Plans of all sessions of a node. Planning a statement takes longer than running most of them.
 * The least recently used go first.
 */

/** Plans are a few kilobytes each. */
const PLANS_MAX = 2_000;
/** Longer statements are seldom repeated, and their trees are large. */
const TEXT_MAX = 20_000;
/** Of all texts together. A plan takes some hundred times the memory of its text: `id IN (…)` with a thousand numbers, each time other ones. */
const TEXTS_MAX = 1024 * 1024;

export type Plans = Pick<PlanCache, "mayKeep" | "get">;

/** The plan of a statement that is too large for the cache, from Parse until it runs: clients send both, and it would be planned twice. One for a session. */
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
  /** Also those that had to go: somebody may still use them. */
  readonly #kept = new WeakSet<object>();
  #length = 0;

  /** Whether it is worth asking: a key of some megabytes takes a while to compare. */
  mayKeep(text: string): boolean {
    return text.length <= TEXT_MAX;
  }

  /** The plan depends on nothing but its key, so it may be used again. */
  hasKept(plan: object): boolean {
    return this.#kept.has(plan);
  }

  /** `make` also says whether the plan may be used again. */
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
