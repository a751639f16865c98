/**
 * An LRU cache of plans, shared by all sessions of a node. Most statements take longer to plan than to run.
 *
 * A plan keeps its catalog version in memory, so a new plan evicts those for older versions of its database. Otherwise
 * frequent DDL would fill the cache with catalogs that no statement uses.
 */

/** Plans are a few kilobytes each. */
const PLANS_MAX = 2_000;
/** Longer statements are seldom repeated, and their trees are large. */
const TEXT_MAX = 20_000;
/**
 * Limits the total length of the cached SQL strings. A plan takes a few hundred times the memory of its text. Example:
 * `id IN (…)` with a thousand numbers that differ each time.
 */
const TOTAL_TEXT_MAX = 1024 * 1024;

/** The catalog version for which a plan is made. */
export interface PlanOrigin {
  readonly databaseOid: number;
  readonly version: number;
}

export type Plans = Pick<PlanCache, "mayCache" | "get">;

/** Holds a session's plan that is too large for the cache from Parse until Execute, to avoid planning twice. */
export class DescribedPlan {
  #cached: { readonly key: string; readonly plan: object } | undefined;

  readonly forParse: Plans = {
    mayCache: () => true,
    get: (key, build) => {
      const { plan, isReusable } = build();
      this.#cached = isReusable ? { key, plan } : undefined;
      return plan;
    },
  };

  readonly forExecute: Plans = {
    mayCache: () => this.#cached !== undefined,
    get: <T extends object>(key: string, build: () => { readonly plan: T }): T => {
      const cached = this.#cached;
      this.#cached = undefined;
      return cached?.key === key ? (cached.plan as T) : build().plan; // a key belongs to one kind of plan
    },
  };
}

export class PlanCache {
  readonly #plans = new Map<string, { readonly plan: object; readonly origin: PlanOrigin }>();
  /** By database, the version of the last plan that was inserted. */
  readonly #versions = new Map<number, number>();
  /** Includes evicted plans, which sessions may still use. */
  readonly #cached = new WeakSet<object>();
  #length = 0;

  /** Whether a lookup is worthwhile: comparing a key of several megabytes is slow. */
  mayCache(text: string): boolean {
    return text.length <= TEXT_MAX;
  }

  /** Whether the plan was cached. Such a plan depends only on its key, so it is reusable. */
  hasCached(plan: object): boolean {
    return this.#cached.has(plan);
  }

  /** `build` also reports whether the plan is reusable. */
  get<T extends object>(
    key: string,
    build: () => { readonly plan: T; readonly isReusable: boolean },
    origin: PlanOrigin,
  ): T {
    const cached = this.#plans.get(key);
    if (cached !== undefined) {
      this.#plans.delete(key);
      this.#plans.set(key, cached);
      return cached.plan as T; // a key belongs to one kind of plan
    }
    const { plan, isReusable } = build();
    if (isReusable && key.length <= TEXT_MAX) this.#insert(key, plan, origin);
    return plan;
  }

  cachedDatabases(): Iterable<number> {
    return new Set([...this.#plans.values()].map(({ origin }) => origin.databaseOid));
  }

  /** Called when the database has been dropped. */
  forget(databaseOid: number): void {
    this.#evictOlder({ databaseOid, version: Number.POSITIVE_INFINITY });
    this.#versions.delete(databaseOid);
  }

  #insert(key: string, plan: object, origin: PlanOrigin): void {
    if (this.#versions.get(origin.databaseOid) !== origin.version) this.#evictOlder(origin);
    this.#cached.add(plan);
    this.#plans.set(key, { plan, origin });
    this.#length += key.length;
    for (const oldest of this.#plans.keys()) {
      if (this.#plans.size <= PLANS_MAX && this.#length <= TOTAL_TEXT_MAX) return;
      this.#evict(oldest);
    }
  }

  #evictOlder({ databaseOid, version }: PlanOrigin): void {
    if (this.#versions.size >= PLANS_MAX) this.#versions.clear(); // it includes dropped databases
    this.#versions.set(databaseOid, version);
    for (const [key, { origin }] of this.#plans)
      if (origin.databaseOid === databaseOid && origin.version < version) this.#evict(key);
  }

  #evict(key: string): void {
    this.#plans.delete(key);
    this.#length -= key.length;
  }
}
