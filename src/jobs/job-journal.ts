/**
 * The log of a job whose master is the command itself, as lines of JSON beside what its maps have emitted. If the command is killed, the next one with the
 * same output takes the folder over, and goes on as a new master of the cluster would.
 *
 * L1. One process gets what a dead one has left, because it takes the folder by renaming it.
 * L2. A line that is not whole, and all that was to follow it, has not happened: nothing is done before its line is written.
 * L3. Nothing is synced, so a journal does not count after its machine has started again (A2 of `abandoned-folders.ts`).
 */
import { appendFileSync, mkdirSync, rmSync } from "node:fs";
import { readFile, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pack, unpack } from "../mapreduce/cluster/job-rows.ts";
import type { JobEntry } from "../mapreduce/master/job-events.ts";
import type { PlannedStage } from "../mapreduce/master/stage-planner.ts";
import type { StageLog } from "../mapreduce/master/stage-run.ts";
import { keepFolder, keptFolders } from "./abandoned-folders.ts";
import { WORK } from "./executor-messages.ts";

export interface JournalHead {
  readonly id: string;
  /** Of all that decides the output, but for the contents of the input. */
  readonly fingerprint: string;
}

type Line =
  | ({ readonly type: "job" } & JournalHead)
  | { readonly type: "plan"; readonly stage: number; readonly plan: PlannedStage }
  | { readonly type: "entries"; readonly stage: number; readonly entries: readonly JobEntry[] };

const JOURNAL = "journal";

export class JobJournal {
  readonly #folder: string;
  readonly #output: string;
  /** What an earlier run has written. */
  #lines: readonly Line[] = [];
  /** Undefined: nothing is written. */
  #kept: readonly string[] | undefined;

  /** `folder`: of this process. */
  constructor(folder: string, output: string) {
    this.#folder = folder;
    this.#output = output;
  }

  /** L1. `prefix`: of the names of such folders. Undefined: no run with this output has left a journal. */
  async takeOver(prefix: string): Promise<JournalHead | undefined> {
    const work = join(this.#folder, WORK);
    for (const other of await keptFolders(dirname(this.#folder), prefix, this.#output)) {
      try {
        await rename(join(other, WORK), work);
      } catch {
        continue; // another process was faster
      }
      await rm(other, { recursive: true, force: true, maxRetries: 5 });
      const text = await readFile(join(work, JOURNAL), "utf8").catch(() => "");
      const moved = text.replaceAll(inJson(other), () => inJson(this.#folder));
      this.#lines = moved
        .split("\n")
        .slice(0, -1)
        .map(unpack<Line>); // L2
      const [head] = this.#lines;
      if (head?.type === "job") return head;
      await this.clear();
    }
    return undefined;
  }

  /** Forgets the earlier run, with what its maps have emitted. */
  async clear(): Promise<void> {
    this.#lines = [];
    await rm(join(this.#folder, WORK), { recursive: true, force: true, maxRetries: 5 });
  }

  /** From now on it is written. `others`: folders of this machine that the next run needs as well. */
  begin(head: JournalHead, others: readonly string[]): void {
    mkdirSync(join(this.#folder, WORK), { recursive: true });
    this.end();
    this.#kept = [...others, this.#folder];
    this.#write([{ type: "job", ...head }, ...this.#lines.slice(1)]);
  }

  /** Nobody can go on with the job any more. To be called before anything else of it is removed. */
  end(): void {
    this.#kept = undefined;
    rmSync(join(this.#folder, WORK, JOURNAL), { force: true });
  }

  /** As the earlier run has made it. */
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
    if (this.#kept === undefined) return;
    try {
      appendFileSync(join(this.#folder, WORK, JOURNAL), lines.map((line) => `${pack(line)}\n`).join(""));
      // Second, so that nobody goes on with a part of what `begin` writes.
      for (const folder of this.#kept) keepFolder(folder, this.#output);
    } catch {
      this.end(); // the disk is full, and the job may still succeed
    }
  }
}

const inJson = (text: string): string => JSON.stringify(text).slice(1, -1);
