/**
 * Detects that a data directory is a copy: the file `origin` has the inode and birth time of the directory in which it
 * was written. A rename, or a volume at another path or on another machine, keeps both. So does a block-level snapshot,
 * which only `watermarks.ts` can detect.
 * Leaves  what a copy may do to `group/members/abstention.ts`.
 *
 * origin/until-current. The file is rewritten only when every replica of the node votes again, so a restart before that
 *     still finds a copy.
 * origin/absent-is-original. A directory without the file is trusted: it is new, was restored, or is from 0.1.0, or an
 *     operator has deleted the file to declare the copy current.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { DirectoryOrigin, Disk } from "../ports/disk.ts";
import type { Ports } from "../ports/ports.ts";
import { readSmallFile, replaceFile } from "./small-files.ts";

const FILE = "origin";
const FILE_BYTES_MAX = 256;
const CHECK_MS = 1_000;
/** After the meta group has caught up, the node may learn of tablets that were created since the copy was made. */
const CHECKS_MIN = 3;

export const COPY_ADVICE =
  "it votes when it has caught up or all voters run; if it is current and they cannot, delete its file origin and restart";

export class OriginRecord {
  readonly #actual: DirectoryOrigin | undefined;
  #state: "recorded" | "absent" | "copy";

  /** Fails with DISK_FAILED. */
  static async open(disk: Disk): Promise<OriginRecord> {
    const actual = await disk.origin?.();
    if (actual === undefined) return new OriginRecord(actual, "recorded");
    const bytes = await readSmallFile(disk, FILE, FILE_BYTES_MAX);
    if (bytes === undefined) return new OriginRecord(actual, "absent");
    const [inode, birthTime = ""] = fromUtf8(bytes).trim().split(" ");
    const isSameAge = birthTime === "" || actual.birthTime === undefined || birthTime === actual.birthTime;
    return new OriginRecord(actual, inode === actual.inode && isSameAge ? "recorded" : "copy");
  }

  private constructor(actual: DirectoryOrigin | undefined, state: "recorded" | "absent" | "copy") {
    this.#actual = actual;
    this.#state = state;
  }

  get isCopy(): boolean {
    return this.#state === "copy";
  }

  /** origin/until-current. Undefined: there is nothing to write. Otherwise the caller closes the task. */
  recordWhen(ports: Ports, isCurrent: () => boolean): BackgroundTask | undefined {
    const actual = this.#actual;
    if (actual === undefined || this.#state === "recorded") return undefined;
    let checks = 0;
    const step = async (): Promise<StepResult> => {
      checks = isCurrent() ? checks + 1 : 0;
      if (this.isCopy && checks < CHECKS_MIN) return "idle";
      await replaceFile(ports.disk, FILE, utf8(`${actual.inode} ${actual.birthTime ?? ""}\n`));
      this.#state = "recorded";
      return "done";
    };
    const task = new BackgroundTask(ports, { name: "directory-origin", intervalMs: CHECK_MS, step });
    task.wake();
    return task;
  }
}
