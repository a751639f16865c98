/**
 * Reads all segments on this disk at a limited rate, so that damage is found while other nodes still have intact
 * replicas. Queries do not find it on a follower, nor in rows that no client reads.
 * Leaves  the checksums to `keyspace/runs/segment-store.ts`, and the reaction to damage to `tablets/`.
 * Source  Schwarz et al. 2004, *Disk scrubbing in large archival storage systems*.
 */
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { Ports } from "../../ports/ports.ts";
import type { TabletEngine } from "../tablets/tablet-engine.ts";
import { ScrubCursor } from "./scrub-cursor.ts";

export interface SegmentScrubberOptions {
  readonly ports: TaskPorts & Pick<Ports, "clock" | "disk" | "kernels">;
  readonly engine: Pick<TabletEngine, "readable" | "damage">;
  /** Such a node does not scrub: damage would stop it, and no peer could repair it. */
  readonly holdsOnlyCopy: () => boolean;
  /** The pause between two passes. */
  readonly intervalMs: number;
}

const BYTES_PER_SECOND = 8 * 1024 * 1024;
/** The first pass starts early, because files are most often lost or truncated while a node is down. */
const FIRST_PASS_MS = 1_000;

export function scrubSegments({ ports, engine, holdsOnlyCopy, intervalMs }: SegmentScrubberOptions): BackgroundTask {
  let pass: Iterator<readonly [id: number, bytes: number], undefined> | undefined;
  let readBytes = 0;
  const cursor = new ScrubCursor(ports, "tablets/scrub-cursor");
  const step = async (): Promise<StepResult> => {
    const segments = engine.damage === undefined ? engine.readable?.segments : undefined;
    if (segments === undefined || (pass === undefined && holdsOnlyCopy())) return "idle";
    if (pass === undefined) {
      pass = segments.scrub(ports.kernels, await cursor.begin());
      return "busy"; // the engine may have been closed meanwhile
    }
    const { value } = pass.next();
    if (value === undefined) pass = undefined;
    readBytes = value?.[1] ?? 0;
    await cursor.advance(value?.[0] ?? 0);
    return value === undefined ? "idle" : "busy";
  };
  const busyDelayMs = (): number => (readBytes / BYTES_PER_SECOND) * 1_000;
  const task = new BackgroundTask(ports, { name: "segment-scrub", step, intervalMs, busyDelayMs });
  task.wake(FIRST_PASS_MS);
  return task;
}
