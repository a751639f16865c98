/**
 * Remembers which homes (`home.ts`) cannot be read, so that a read of many runs can omit those that depend on them.
 *
 * saga-home/isolated. A home without a quorum delays only the runs that have had it. After its first failure no caller
 *     waits for it: one read at a time checks it in the background, and only while callers need it.
 */
import { AlthingError, messageOf } from "../../base/errors.ts";
import { homePart, key, type Parts, type RowReader } from "./journal-rows.ts";

export interface HomeFailure {
  readonly home: number;
  readonly cause: unknown;
}

/** The runs that a call has not processed depend on a home that cannot be read. */
export class HomeUnavailable extends AlthingError {
  /** After a claim: the runs that the worker owns, and has not received. */
  readonly claimed: readonly string[];

  constructor({ home, cause }: HomeFailure, claimed: readonly string[] = []) {
    const next = "its runs are unchanged and wait for it; run `althing status` to find the cause";
    const why = `its tablet is unavailable (${messageOf(cause)})`;
    super("GROUP_NO_LEADER", `Cannot read the saga steps that node ${home} has stored: ${why}; ${next}`, { cause });
    this.claimed = claimed;
  }
}

interface Run {
  readonly id: string;
  readonly homes: readonly number[];
}

interface Outage extends HomeFailure {
  /** The rows that could not be read. A home may have several tablets. */
  readonly rows: readonly Parts[];
  isChecking: boolean;
}

export class HomeOutages {
  readonly #db: RowReader;
  readonly #outages = new Map<number, Outage>();

  constructor(db: RowReader) {
    this.#db = db;
  }

  /** Calls `read` with the runs whose homes are available. `omitted` is set if there are others. */
  async read<R extends Run, T>(
    runs: readonly R[],
    read: (available: readonly R[]) => Promise<T>,
  ): Promise<{ readonly found: T; readonly omitted: HomeFailure | undefined }> {
    for (const home of homesOf(runs)) this.#recheck(home);
    for (let isRetry = false; ; isRetry = true) {
      const [omitted] = homesOf(runs).flatMap((home) => this.#outages.get(home) ?? []);
      const available = runs.filter((run) => this.#isAvailable(run));
      try {
        return { found: await read(available), omitted };
      } catch (error) {
        if (isRetry) throw error;
        await Promise.all(homesOf(available).map((home) => this.#check(home, rowsIn(home, available))));
        if (available.every((run) => this.#isAvailable(run))) throw error;
      }
    }
  }

  #isAvailable({ homes }: Run): boolean {
    return !homes.some((home) => this.#outages.has(home));
  }

  #recheck(home: number): void {
    const outage = this.#outages.get(home);
    if (outage === undefined || outage.isChecking) return;
    outage.isChecking = true;
    void this.#check(home, outage.rows);
  }

  async #check(home: number, rows: readonly Parts[]): Promise<void> {
    try {
      await this.#db.getMany(rows);
      this.#outages.delete(home);
    } catch (cause) {
      this.#outages.set(home, { home, cause, rows, isChecking: false });
    }
  }
}

const homesOf = (runs: readonly Run[]): readonly number[] => [...new Set(runs.flatMap(({ homes }) => homes))];

/** Keys next to the entries of the runs. They have no values, so a check transfers no data. */
const rowsIn = (home: number, runs: readonly Run[]): readonly Parts[] =>
  runs.filter(({ homes }) => homes.includes(home)).map(({ id }) => key(homePart(home), id, "entry"));
