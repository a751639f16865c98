/** The position of a scrub of local files, stored in a small file so that a restart does not begin the pass again. */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { undefinedIfUnreadable } from "../../storage/blobs/blob-files.ts";
import { readSmallFile, replaceFile } from "../small-files.ts";

/** A restart repeats at most this much work, and a shorter pass writes nothing. */
const SAVE_EVERY_MS = 30_000;
const FILE_BYTES_MAX = 32;

export class ScrubCursor {
  readonly #ports: Pick<Ports, "clock" | "disk">;
  readonly #path: string;
  #saved: number | undefined;
  #savedAtMs = 0;

  constructor(ports: Pick<Ports, "clock" | "disk">, path: string) {
    this.#ports = ports;
    this.#path = path;
  }

  /** Begins a pass, and returns its first position: 0, unless a restart has interrupted the previous one. */
  async begin(): Promise<number> {
    const { clock, disk } = this.#ports;
    this.#savedAtMs = clock.monotonicMs();
    if (this.#saved !== undefined) return 0;
    const bytes = await readSmallFile(disk, this.#path, FILE_BYTES_MAX).catch(undefinedIfUnreadable);
    const position = bytes === undefined ? 0 : Number(fromUtf8(bytes));
    this.#saved = Number.isSafeInteger(position) && position > 0 ? position : 0;
    return this.#saved;
  }

  /** Everything before `position` is checked. 0: the pass has ended. Fails with DISK_FAILED. */
  async advance(position: number): Promise<void> {
    const { clock, disk } = this.#ports;
    if (position === this.#saved || (position > 0 && clock.monotonicMs() - this.#savedAtMs < SAVE_EVERY_MS)) return;
    this.#savedAtMs = clock.monotonicMs();
    try {
      await replaceFile(disk, this.#path, utf8(String(position)));
      this.#saved = position;
    } catch (error) {
      if (!hasCode(error, "DISK_FULL")) throw error;
    }
  }
}
