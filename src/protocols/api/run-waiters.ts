/** Counts and limits the requests that wait for a run (run-routes/bounded-waiters). */
import type { Principal } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";

export class RunWaiters {
  readonly #limits: { readonly node: number; readonly user: number };
  readonly #byUser = new Map<string, number>();
  count = 0;
  rejected = 0;

  constructor(limits: { readonly node: number; readonly user: number } = { node: 1_000, user: 500 }) {
    this.#limits = limits;
  }

  /** Returns the function that leaves. Fails with GROUP_OVERLOADED. */
  enter({ user }: Pick<Principal, "user">): () => void {
    const own = this.#byUser.get(user) ?? 0;
    if (own >= this.#limits.user || this.count >= this.#limits.node) {
      this.rejected++;
      const reason = `this node serves ${this.count} waiting requests, ${own} of them for this user`;
      throw new AlthingError("GROUP_OVERLOADED", `Cannot wait for the run: ${reason}; retry, or use another node`);
    }
    const change = (by: number): void => {
      const count = (this.#byUser.get(user) ?? 0) + by;
      this.count += by;
      if (count === 0) this.#byUser.delete(user);
      else this.#byUser.set(user, count);
    };
    change(1);
    return () => change(-1);
  }
}
