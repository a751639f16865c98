/**
 * The directory `retained/`: the state that a node had when it found its log lost (ADR 202). The node cannot use that
 * state, because it is older than what the node has acknowledged. But the other nodes may have lost their logs too.
 * Owns    moving the engines and the rest of the log there, and deleting them.
 * Leaves  reading them to `backup/survivor/surviving-node.ts`.
 *
 * retained-state/until-confirmed. The state is deleted only after the meta group and every tablet have been seen with
 *     a leader. A leader has all committed entries of its group.
 * retained-state/oldest-stays. If the log is lost again before that, the retained state stays. The newer state came
 *     from other nodes, and is empty if there was no leader.
 *
 * Example: a script deletes `wal/` on all three nodes, and they are started.
 *   1. Each node moves its engines to `retained/`, and waits for a leader to send it the state. There is none.
 *   2. The nodes are restarted. Their logs are still empty, so each finds its log lost again, and keeps `retained/`.
 *   3. `althing recover` creates a new cluster from the retained state of one node.
 */
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { Disk } from "../ports/disk.ts";
import type { Ports } from "../ports/ports.ts";
import type { EngineOpener } from "../storage/engine/engine.ts";
import { readDamageMarker } from "./store-damage.ts";

const DIRECTORY = "retained";
const CHECK_MS = 1_000;
const stores = ["meta", "tablets"] as const;

/** The directories of a node's log and of its two engines. */
export type StateDirectories = Readonly<Record<"wal" | (typeof stores)[number], string>>;

export const currentDirectories: StateDirectories = { wal: "wal", meta: "meta/engine", tablets: "tablets/engine" };
export const retainedDirectories: StateDirectories = {
  wal: `${DIRECTORY}/wal`,
  meta: `${DIRECTORY}/meta`,
  tablets: `${DIRECTORY}/tablets`,
};

export const hasFiles = async (disk: Disk, directory: string): Promise<boolean> =>
  (await disk.list(directory)).length > 0;

/**
 * Leaves the node without engines. The log is moved last, so after a crash the node finds it lost again and repeats
 * this. `hasRecords`: a part of the log is left. Fails with DISK_FULL, DISK_FAILED.
 */
export async function retainState(disk: Disk, engines: EngineOpener, hasRecords: boolean): Promise<void> {
  await disk.makeDirectory(retainedDirectories.wal);
  await disk.syncDirectory("");
  await disk.syncDirectory(DIRECTORY);
  for (const store of stores) {
    const [from, to] = [currentDirectories[store], retainedDirectories[store]];
    // store-damage/never-read-again: a marked engine is deleted when it is opened
    if (!(await hasFiles(disk, from)) || (await readDamageMarker(disk, store)) !== undefined) continue;
    // retained-state/oldest-stays
    if (await hasFiles(disk, to)) await engines.discard(from);
    else await engines.move(from, to);
    await disk.syncDirectory(DIRECTORY);
    await disk.syncDirectory(store);
  }
  const [from, to] = [currentDirectories.wal, retainedDirectories.wal];
  if (!hasRecords || (await hasFiles(disk, to))) return;
  for (const name of await disk.list(from)) await disk.rename(`${from}/${name}`, `${to}/${name}`);
  await disk.syncDirectory(to);
}

/** retained-state/until-confirmed. The caller closes the task, which ends when nothing is retained. */
export function deleteRetainedState(
  ports: Ports,
  engines: EngineOpener,
  hasAllLeaders: () => Promise<boolean>,
): BackgroundTask {
  const { disk } = ports;
  const step = async (): Promise<StepResult> => {
    if (!(await hasFiles(disk, DIRECTORY))) return "done";
    if (!(await hasAllLeaders())) return "idle";
    const { wal } = retainedDirectories;
    for (const name of await disk.list(wal)) await disk.remove(`${wal}/${name}`);
    for (const store of stores) await engines.discard(retainedDirectories[store]);
    for (const name of await disk.list(DIRECTORY)) await disk.remove(`${DIRECTORY}/${name}`);
    await disk.syncDirectory(DIRECTORY);
    await disk.remove(DIRECTORY);
    await disk.syncDirectory("");
    return "done";
  };
  return new BackgroundTask(ports, { name: "retained-state", intervalMs: CHECK_MS, step });
}
