/**
 * The log of a job whose master is the command itself, as JSON lines next to its map output. If the command is killed,
 * the next one with the same output takes over the directory, and resumes as a new master in a cluster would.
 *
 * job-journal/single-heir. Only one process inherits a dead one's state, because it takes the directory by renaming it.
 * job-journal/write-ahead. An incomplete line, and everything that would have followed it, has not happened: nothing is
 *     done before its line is written.
 * job-journal/not-synced. Nothing is synced, so a journal is invalid after a reboot (job-directory/resumable).
 */
import { appendFileSync, mkdirSync, rmSync } from "node:fs";
import { readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pack, unpack } from "../mapreduce/cluster/job-rows.ts";
import type { JobEntry } from "../mapreduce/master/job-events.ts";
import type { PlannedStage } from "../mapreduce/master/stage-planner.ts";
import type { StageLog } from "../mapreduce/master/stage-execution.ts";
import { markResumable, resumableDirectories } from "./abandoned-directories.ts";
import { WORK } from "./executor-messages.ts";

export interface JournalHead {
  readonly id: string;
  /** A fingerprint of everything that determines the output, except the contents of the input. */
  readonly fingerprint: string;
}

type Line =
  | ({ readonly type: "job" } & JournalHead)
  | { readonly type: "plan"; readonly stage: number; readonly plan: PlannedStage }
  | { readonly type: "entries"; readonly stage: number; readonly entries: readonly JobEntry[] };

const JOURNAL = "journal";

export class JobJournal {
  readonly #directory: string;
  readonly #output: string;
  /** The lines of an earlier run. */
  #lines: readonly Line[] = [];
  /** Undefined while the journal is not being written. */
  #retained: readonly string[] | undefined;

  /** `directory`: this process's directory. */
  constructor(directory: string, output: string) {
    this.#directory = directory;
    this.#output = output;
  }

  /** job-journal/single-heir. `prefix` begins the directory names. Undefined: no run left a journal for this output. */
  async takeOver(prefix: string): Promise<JournalHead | undefined> {
    const work = join(this.#directory, WORK);
    for (const other of await resumableDirectories(dirname(this.#directory), prefix, this.#output)) {
      try {
        await rename(join(other, WORK), work);
      } catch {
        continue; // another process was faster
      }
      await rm(other, { recursive: true, force: true, maxRetries: 5 });
      const text = await readFile(join(work, JOURNAL), "utf8").catch(() => "");
      const moved = text.replaceAll(inJson(other), () => inJson(this.#directory));
      this.#lines = moved
        .split("\n")
        .slice(0, -1)
        .map(unpack<Line>); // job-journal/write-ahead
      const [head] = this.#lines;
      if (head?.type === "job") return head;
      await this.clear();
    }
    return undefined;
  }

  /** Discards the earlier run and its map output. */
  async clear(): Promise<void> {
    this.#lines = [];
    await rm(join(this.#directory, WORK), { recursive: true, force: true, maxRetries: 5 });
  }

  /** Starts writing the journal. `others`: local directories that the next run also needs. */
  begin(head: JournalHead, others: readonly string[]): void {
    mkdirSync(join(this.#directory, WORK), { recursive: true });
    this.end();
    this.#retained = [...others, this.#directory];
    this.#write([{ type: "job", ...head }, ...this.#lines.slice(1)]);
  }

  /** Makes the job impossible to resume. Call it before removing any of the job's other data. */
  end(): void {
    this.#retained = undefined;
    rmSync(join(this.#directory, WORK, JOURNAL), { force: true });
  }

  planOf(stage: number): PlannedStage | undefined {
    return this.#lines.flatMap((line) => (line.type === "plan" && line.stage === stage ? line.plan : []))[0];
  }

  putPlan(stage: number, plan: PlannedStage): void {
    this.#write([{ type: "plan", stage, plan }]);
  }

  logOf(stage: number): StageLog {
    return {
      entries: this.#lines.flatMap((line) => (line.type === "entries" && line.stage === stage ? line.entries : [])),
      append: (entries) => Promise.resolve(this.#write([{ type: "entries", stage, entries }])),
    };
  }

  #write(lines: readonly Line[]): void {
    if (this.#retained === undefined) return;
    try {
      appendFileSync(join(this.#directory, WORK, JOURNAL), lines.map((line) => `${pack(line)}\n`).join(""));
      // After the append, so that no job resumes from a partial write of `begin`.
      for (const directory of this.#retained) markResumable(directory, this.#output);
    } catch {
      this.end(); // the disk is full, and the job may still succeed
    }
  }
}

const inJson = (text: string): string => JSON.stringify(text).slice(1, -1);
