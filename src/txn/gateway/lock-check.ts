/**
 * Checks that locked keys still have the versions that their grants reported, for a statement that is about to fail
 * because of them (isolation/key-exists).
 * Leaves  the reads, which unlike locks prove leadership, to `statement-machine.ts`.
 * Source  validation of what was read: Kung & Robinson 1981, section 3.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { keyName } from "../key-name.ts";
import type { ReportedVersion } from "./held-locks.ts";

export const BATCH_KEYS_MAX = 256;

export class LockCheck {
  /** A read below this timestamp would miss some versions that the grants reported. */
  readonly newest: Timestamp;
  readonly #left: ReportedVersion[];
  #pending = new Map<string, ReportedVersion>();

  constructor(reported: ReportedVersion[]) {
    this.#left = reported;
    this.newest = reported.reduce((newest, { seen }) => (seen > newest ? seen : newest), TIMESTAMP_ZERO);
  }

  /** Returns the next keys to read; empty when all are checked. */
  next(): readonly Uint8Array[] {
    const part = this.#left.splice(-BATCH_KEYS_MAX);
    this.#pending = new Map(part.map((reported) => [keyName(reported.key), reported]));
    return part.map(({ key }) => key);
  }

  /** `version` is the timestamp of the value that was read, or undefined if there is no value. */
  hasChanged(key: Uint8Array, version: Timestamp | undefined): boolean {
    const reported = this.#pending.get(keyName(key));
    return version !== (reported?.exists === true ? reported.seen : undefined);
  }
}
