/**
 * Keeps the repetition of a killed local job from appending its rows to a table again, also if it cannot resume.
 * Leaves  whether a load has committed to its receipt (table-load/first-receipt-wins).
 *
 * job-append/reported-or-marked. From before its load until it has reported the outcome, a job has a marker: a
 *     directory that names its id and its command. A later run of that command settles the load of each dead job's
 *     marker, and fails if it has committed. It cannot succeed in that job's name, because its input may have changed.
 */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { AlthingError } from "../base/errors.ts";
import type { OutputSink } from "../mapreduce/output-sink.ts";
import { claimDirectory, markResumable, resumableDirectories } from "./abandoned-directories.ts";

const PREFIX = "althing-append-";

export interface Repetition {
  /** The id of the killed job that this one resumes. Its load is sent again under that id. */
  readonly resumed: string | undefined;
  /** The user wants the rows to be appended anyway. */
  readonly fresh: boolean;
}

export class AppendMarker {
  readonly #command: string;
  readonly #table: string;
  #directory: string | undefined;

  /** `command` is equal for a job and its repetition. */
  constructor(command: string, table: string) {
    this.#command = command;
    this.#table = table;
  }

  /** Fails with ALREADY_EXISTS if a killed run of the command has appended its rows. */
  async settleEarlier(sink: Pick<OutputSink, "withdraw">, { resumed, fresh }: Repetition): Promise<void> {
    for (const directory of await resumableDirectories(tmpdir(), PREFIX, this.#command)) {
      const job = basename(directory).slice(PREFIX.length);
      if (job === resumed) continue;
      if ((await sink.withdraw(job)) === "delivered" && !fresh) {
        const why = "an interrupted run of this command has already appended its rows; nothing was changed";
        throw new AlthingError("ALREADY_EXISTS", `Cannot write ${this.#table}: ${why}`, {
          details: { next: "to append the rows of a new run too, pass --fresh" },
        });
      }
      await rm(directory, { recursive: true, force: true });
    }
  }

  /** Call before the load. */
  async set(job: string): Promise<void> {
    this.#directory = join(tmpdir(), `${PREFIX}${job}`);
    await claimDirectory(this.#directory, PREFIX);
    markResumable(this.#directory, this.#command);
  }

  /** Call as the last step before the outcome is reported. */
  async clear(): Promise<void> {
    if (this.#directory !== undefined) await rm(this.#directory, { recursive: true, force: true });
  }
}
