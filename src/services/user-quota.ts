/** Limits the system rows of one kind that a user can make the nodes write. */
import { AlthingError } from "../base/errors.ts";

export interface QuotaRequest {
  readonly user: string;
  /** Counts the user's rows, without the one that is to be written. */
  readonly stored: () => Promise<number>;
  /** Completes "Cannot …". */
  readonly operation: string;
  /** The next step when the quota is exceeded. */
  readonly next: string;
}

export class UserQuota {
  readonly #countMax: number;
  /** The requests in progress on this node. Otherwise all of a burst would pass before the first row is written. */
  readonly #pending = new Map<string, number>();

  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  /** Runs `write` if the user is below the limit. Fails with GROUP_OVERLOADED. */
  async within<T>({ user, stored, operation, next }: QuotaRequest, write: () => Promise<T>): Promise<T> {
    const earlier = this.#pending.get(user) ?? 0;
    this.#pending.set(user, earlier + 1);
    try {
      if (earlier < this.#countMax && earlier + (await stored()) < this.#countMax) return await write();
      const reason = `${user} already has ${this.#countMax} of them; ${next}`;
      throw new AlthingError("GROUP_OVERLOADED", `Cannot ${operation}: ${reason}`);
    } finally {
      const left = (this.#pending.get(user) ?? 1) - 1;
      if (left === 0) this.#pending.delete(user);
      else this.#pending.set(user, left);
    }
  }
}
