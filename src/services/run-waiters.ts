/** The requests that wait for a run (run-routes/bounded-waiters). */
import type { Principal } from "../access/principal.ts";
import { Resource, userAccount } from "../base/ledger.ts";

export class RunWaiters extends Resource {
  constructor(max = 1_000) {
    super({ name: "run_waiters", unit: "requests that wait for a run", max, next: "retry, or use another node" });
  }

  /** Returns the function that leaves. Fails with GROUP_OVERLOADED. */
  enter({ user }: Pick<Principal, "user">): () => void {
    this.acquire(userAccount(user), 1, "wait for the run");
    return () => this.release(userAccount(user));
  }
}
