/**
 * Garbage collection (GC) of versions: deletes from the engine what no read at or above the GC horizon can see. One
 * pass goes over the older versions of one piece of a tablet, in bounded steps. Reads give the same results before and
 * after it (tablet-state/logical-reads), so each replica runs GC at its own pace.
 *
 * gc-pass/checkpoint-horizon. GC uses the horizon of the last checkpoint, not the current one. After a crash the log is
 *     replayed from that checkpoint, and its commands must find every version that they read the first time.
 * gc-pass/no-late-versions. Once the horizon is in a durable checkpoint, no more versions are written to the engine at
 *     or below it: that checkpoint contained everything that was put before the horizon rose, and
 *     tablet-state/above-horizon forbids later puts there. So what a pass has learned about a key stays true.
 * gc-pass/marker-last. A deletion marker is removed after the versions that it hides. If it is the newest version of
 *     its key, it stays while a checkpoint writes that key: the checkpoint's write may be in the queue already, and a
 *     removal queued after it would delete the new value. If a segment has the key, the marker is left to compaction.
 *
 * gc-pass/bounded-reads. A pass reads what it removes, plus a few versions per key, however many newer versions the key
 *     has.
 *
 * Example: the horizon is 25, and key "a" has the versions 10, 20 and 30.
 *     30   stays, because it is above the horizon
 *     20   stays, because a read at 25 returns it
 *     10   is removed: every read at 25 or later finds 20 or 30
 * If 20 is a deletion marker, a read at 25 finds nothing, with or without the marker. Then 10 is removed first and the
 * marker after it. In the other order a read between the two steps would return 10: a deleted value would come back.
 *
 * Example for gc-pass/checkpoint-horizon: the last checkpoint is at log index 50 with horizon 5. Entry 60 reads "a" at
 * 15, entry 70 raises the horizon to 25. If GC removed a@10 now, a crash would make this replica apply entry 60 again
 * without a@10, and its state would differ from the other replicas'.
 */

import { equalBytes } from "../base/bytes.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type { EngineReader, EngineWrite } from "../storage/engine/engine.ts";
import { type KeyRange, successor } from "./key-range.ts";
import { olderKeyOf, type TabletKeys } from "./stored-keys.ts";
import { isDeletion, isOlderDeletion, storeOlderVersion, timestampOf, versionBytes } from "./stored-version.ts";

const STEP_VERSIONS = 512;
const STEP_BYTES = 4 * 1024 * 1024;
/** After this many versions of one key above the horizon, the pass seeks past the remaining ones above it. */
const NEWER_MAX = 8;

export interface GcPassPort {
  readonly engine: Pick<EngineReader, "get" | "range">;
  readonly keys: TabletKeys;
  readonly range: KeyRange;
  /** A checkpoint that is not durable yet contains a version of the key. */
  isBeingWritten(key: Uint8Array): boolean;
  /** A segment of the last checkpoint has a version of the key. */
  isInSegments(key: Uint8Array): boolean;
}

/** The pass's state for the current key. A step may end in the middle of a key's versions. */
interface KeyRun {
  readonly key: Uint8Array;
  /** The key's newest version in the engine when the pass reached its first older version. */
  readonly head: { readonly timestamp: Timestamp; readonly isDeletion: boolean } | undefined;
  /** A later version at or below the horizon was found: no read can see the rest. */
  isShadowed: boolean;
  /** A deletion marker that is removed once no version is left below it (gc-pass/marker-last). */
  marker: { readonly at: Timestamp; readonly isHead: boolean } | undefined;
}

interface Removal {
  readonly writes: EngineWrite[];
  /** See `versionBytes`. */
  bytes: number;
}

export class GcPass {
  readonly horizon: Timestamp;
  readonly #stepVersions: number;
  /** Where the next step begins; undefined: at the start of the range. */
  #next: Uint8Array | undefined;
  #run: KeyRun | undefined;

  /** `horizon` is the horizon of the last durable checkpoint (gc-pass/checkpoint-horizon). */
  constructor(horizon: Timestamp, stepVersions: number = STEP_VERSIONS) {
    this.#stepVersions = stepVersions;
    this.horizon = horizon;
  }

  /** Returns the deletions of one step, which the caller writes before the next. Undefined: the pass is complete. */
  step(port: GcPassPort): Readonly<Removal> | undefined {
    const { keys, range } = port;
    const span = keys.olderSpan(range);
    const removal: Removal = { writes: [], bytes: 0 };
    let seen = 0;
    let size = 0;
    let isComplete = true;
    let newer = 0;
    for (
      let rows = this.#rowsFrom(port, span.from, span.to), next = rows.next();
      next.done !== true;
      next = rows.next()
    ) {
      const [stored, value] = next.value;
      if (seen >= this.#stepVersions || size >= STEP_BYTES) {
        rows.return?.();
        isComplete = false;
        break;
      }
      seen++;
      size += value.length;
      this.#next = successor(stored);
      const { key, timestamp } = olderKeyOf(stored);
      const run = this.#runOf(key, port, removal);
      if (timestamp > this.horizon) {
        if (++newer < NEWER_MAX) continue;
        rows.return?.();
        this.#next = keys.older(key, this.horizon); // gc-pass/bounded-reads
        rows = this.#rowsFrom(port, span.from, span.to);
        newer = 0;
        continue;
      }
      newer = 0;
      if (run.head?.timestamp === timestamp) {
        if (run.head.isDeletion) run.marker = { at: timestamp, isHead: true };
        continue;
      }
      if (run.isShadowed) {
        removal.writes.push({ type: "delete", key: stored });
        removal.bytes += versionBytes(key, value);
      } else {
        run.isShadowed = true;
        if (isOlderDeletion(value)) run.marker = { at: timestamp, isHead: false };
      }
    }
    if (!isComplete) return removal;
    this.#endRun(port, removal);
    return seen === 0 && removal.writes.length === 0 ? undefined : removal;
  }

  #rowsFrom({ engine }: GcPassPort, from: Uint8Array, to: Uint8Array): Iterator<readonly [Uint8Array, Uint8Array]> {
    return engine.range({ from: this.#next ?? from, to })[Symbol.iterator]();
  }

  #runOf(key: Uint8Array, port: GcPassPort, removal: Removal): KeyRun {
    const before = this.#run;
    if (before !== undefined && equalBytes(before.key, key)) return before;
    this.#endRun(port, removal);
    const head = headOf(key, port);
    const isShadowed = head !== undefined && head.timestamp <= this.horizon;
    const run: KeyRun = { key, head, isShadowed, marker: undefined };
    this.#run = run;
    return run;
  }

  /** gc-pass/marker-last */
  #endRun(port: GcPassPort, removal: Removal): void {
    const run = this.#run;
    this.#run = undefined;
    if (run?.marker === undefined || port.isInSegments(run.key)) return;
    const { at, isHead } = run.marker;
    // A checkpoint may have written a later newest version meanwhile.
    if (isHead && headOf(run.key, port)?.timestamp === at) {
      if (port.isBeingWritten(run.key)) return;
      removal.writes.push({ type: "delete", key: port.keys.newest(run.key) });
    }
    removal.writes.push({ type: "delete", key: port.keys.older(run.key, at) });
    removal.bytes += versionBytes(run.key, storeOlderVersion(undefined));
  }
}

function headOf(key: Uint8Array, { engine, keys }: GcPassPort): KeyRun["head"] {
  const stored = engine.get(keys.newestLookup(key));
  return stored === undefined ? undefined : { timestamp: timestampOf(stored), isDeletion: isDeletion(stored) };
}
