/**
 * The directory `retained/`: the state that a node had when it found its log lost (design/storage.md#damage). The node
 * cannot use that state, because it is older than what the node has acknowledged. But the other nodes may have lost
 * their logs too. A store that was found corrupt is kept there too, because the other copies may be corrupt as well.
 * Owns    moving the engines and the rest of the log there, and deleting them.
 * Leaves  reading them to `backup/survivor/surviving-node.ts`.
 * Layout  `wal/`, `meta/`, `tablets/`, `groups`; and an empty file `moving`, which is then renamed to `complete`.
 *         Independently of these: `damaged-meta/` and `damaged-tablets/`.
 *
 * retained-state/until-confirmed. The state is deleted only after the meta group and every tablet have been seen with
 *     a leader. A leader has all committed entries of its group. Its copy may be corrupt, so unless space is low, the
 *     node also waits until it has received the state.
 * retained-state/oldest-stays. If the log is lost again before that, the retained state stays. The newer state came
 *     from other nodes, and is empty if there was no leader. The deletion removes `complete` first, so that the rest
 *     of a state never displaces a whole one.
 * retained-state/move-resumes. The next start completes an interrupted move before it opens the log, because a part of
 *     a damaged log can look intact.
 * retained-state/own-registry. The log is retained with a copy of the file `groups`. A node that has lost that file
 *     gives the same log ids to other tablets.
 *
 * Example: a script deletes `wal/` on all three nodes, and they are started.
 *   1. Each node moves its engines to `retained/`, and waits for a leader to send it the state. There is none.
 *   2. The nodes are restarted. Their logs are still empty, so each finds its log lost again, and keeps `retained/`.
 *   3. `althing recover` creates a new cluster from the retained state of one node.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { Disk } from "../ports/disk.ts";
import type { Ports } from "../ports/ports.ts";
import type { EngineOpener } from "../storage/engine/engine.ts";
import { segmentNumber } from "../storage/wal/segment-files.ts";
import { GROUPS_FILE } from "./group-registry.ts";
import { readSmallFile, replaceFile } from "./small-files.ts";
import { readDamageMarker } from "./store-damage.ts";

const DIRECTORY = "retained";
const MOVING = "moving";
const COMPLETE = "complete";
const CHECKPOINT = "checkpoint";
const RETAINED_CHECKPOINT = "checkpoint.retained";
const CHECK_MS = 1_000;
const stores = ["meta", "tablets"] as const;
type Store = (typeof stores)[number];

/** The directories of a node's log and of its two engines, and the registry of that log. */
export type StatePaths = Readonly<Record<"wal" | "groups" | Store, string>>;

export const currentPaths: StatePaths = {
  wal: "wal",
  groups: GROUPS_FILE,
  meta: "meta/engine",
  tablets: "tablets/engine",
};
const retainedPaths: StatePaths = {
  wal: `${DIRECTORY}/wal`,
  groups: `${DIRECTORY}/${GROUPS_FILE}`,
  meta: `${DIRECTORY}/meta`,
  tablets: `${DIRECTORY}/tablets`,
};

const damagedPath = (store: Store): string => `${DIRECTORY}/damaged-${store}`;

export const hasFiles = async (disk: Disk, directory: string): Promise<boolean> =>
  (await disk.list(directory)).length > 0;

const isMarked = async (disk: Disk, marker: string): Promise<boolean> => (await disk.list(DIRECTORY)).includes(marker);

const segmentsIn = async (disk: Disk, directory: string): Promise<readonly string[]> =>
  (await disk.list(directory)).filter((name) => segmentNumber(name) !== undefined);

/** The states in the directory of a stopped node, the current one first. Fails with DATA_CORRUPT, DISK_FAILED. */
export async function findStates(disk: Disk): Promise<readonly StatePaths[]> {
  if (await isMarked(disk, COMPLETE)) return [currentPaths, retainedPaths];
  if (!(await isMarked(disk, MOVING))) return [currentPaths];
  if ((await hasFiles(disk, retainedPaths.wal)) && (await segmentsIn(disk, currentPaths.wal)).length > 0) {
    const why = "it was partly moved to retained/wal; nothing was changed; start the node once to complete the move";
    throw new AlthingError("DATA_CORRUPT", `Cannot read the WAL: ${why}`);
  }
  const found = { ...retainedPaths };
  for (const part of ["wal", ...stores] as const)
    if (!(await hasFiles(disk, found[part]))) found[part] = currentPaths[part];
  return [found];
}

/** Leaves the node without engines. Fails with DISK_FULL, DISK_FAILED. */
export async function retainState(disk: Disk, engines: EngineOpener): Promise<void> {
  if (await isMarked(disk, COMPLETE)) return await moveEngines(disk, engines);
  if (await hasFiles(disk, DIRECTORY)) await deleteState(disk, engines);
  await disk.makeDirectory(retainedPaths.wal);
  await disk.syncDirectory("");
  const registry = await readSmallFile(disk, currentPaths.groups, Number.POSITIVE_INFINITY);
  if (registry !== undefined) await replaceFile(disk, retainedPaths.groups, registry); // retained-state/own-registry
  await replaceFile(disk, `${DIRECTORY}/${MOVING}`, EMPTY_BYTES);
  await completeMove(disk, engines);
}

/** Leaves the node without this engine, which is corrupt and not open. Fails with DISK_FULL, DISK_FAILED. */
export async function retainDamaged(disk: Disk, engines: EngineOpener, store: Store): Promise<void> {
  if (!(await hasFiles(disk, currentPaths[store]))) return; // a crash has followed an earlier move
  await disk.makeDirectory(DIRECTORY);
  await disk.syncDirectory("");
  await moveEngine(disk, engines, store, damagedPath(store));
}

/** For a group whose machine has no engine: its checkpoint stays in its directory, under another name. */
export async function retainCheckpoint(disk: Disk, directory: string): Promise<void> {
  const names = await disk.list(directory);
  if (!names.includes(CHECKPOINT)) return;
  // retained-state/oldest-stays
  if (names.includes(RETAINED_CHECKPOINT)) await disk.remove(`${directory}/${CHECKPOINT}`);
  else await disk.rename(`${directory}/${CHECKPOINT}`, `${directory}/${RETAINED_CHECKPOINT}`);
  await disk.syncDirectory(directory);
}

/** The path of the file that `retainCheckpoint` has left, if any. */
export async function retainedCheckpoint(disk: Disk, directory: string): Promise<string | undefined> {
  return (await disk.list(directory)).includes(RETAINED_CHECKPOINT) ? `${directory}/${RETAINED_CHECKPOINT}` : undefined;
}

export const hasRetainedState = (disk: Disk): Promise<boolean> => hasFiles(disk, DIRECTORY);

/** retained-state/move-resumes. Does nothing unless a move has begun. Fails with DISK_FULL, DISK_FAILED. */
export async function completeMove(disk: Disk, engines: EngineOpener): Promise<void> {
  // A killed process may have left a marker that is not durable.
  if (await hasFiles(disk, DIRECTORY)) await disk.syncDirectory(DIRECTORY);
  if (!(await isMarked(disk, MOVING))) return;
  await moveEngines(disk, engines);
  const [from, to] = [currentPaths.wal, retainedPaths.wal];
  const segments = await segmentsIn(disk, from);
  for (const name of segments) await disk.rename(`${from}/${name}`, `${to}/${name}`);
  await disk.syncDirectory(to);
  if (segments.length > 0) await disk.syncDirectory(from);
  await disk.rename(`${DIRECTORY}/${MOVING}`, `${DIRECTORY}/${COMPLETE}`);
  await disk.syncDirectory(DIRECTORY);
}

async function moveEngines(disk: Disk, engines: EngineOpener): Promise<void> {
  for (const store of stores) {
    const from = currentPaths[store];
    // store-damage/never-read-again: a marked engine is moved aside when it is opened
    if (!(await hasFiles(disk, from)) || (await readDamageMarker(disk, store)) !== undefined) continue;
    await moveEngine(disk, engines, store, retainedPaths[store]);
  }
}

async function moveEngine(disk: Disk, engines: EngineOpener, store: Store, to: string): Promise<void> {
  const from = currentPaths[store];
  // retained-state/oldest-stays
  if (await hasFiles(disk, to)) await engines.discard(from);
  else await engines.move(from, to);
  await disk.syncDirectory(DIRECTORY);
  await disk.syncDirectory(store);
}

/** retained-state/until-confirmed. The caller closes the task, which ends when nothing is retained. */
export function deleteRetainedState(
  ports: Ports,
  engines: EngineOpener,
  hasAllLeaders: () => Promise<boolean>,
): BackgroundTask {
  const step = async (): Promise<StepResult> => {
    if (!(await hasFiles(ports.disk, DIRECTORY))) return "done";
    if (!(await hasAllLeaders())) return "idle";
    await deleteDirectory(ports.disk, engines);
    return "done";
  };
  return new BackgroundTask(ports, { name: "retained-state", intervalMs: CHECK_MS, step });
}

async function deleteDirectory(disk: Disk, engines: EngineOpener): Promise<void> {
  await deleteState(disk, engines);
  for (const store of stores) {
    if (await hasFiles(disk, damagedPath(store))) await engines.discard(damagedPath(store));
    await disk.remove(damagedPath(store));
  }
  await disk.syncDirectory(DIRECTORY);
  await disk.remove(DIRECTORY);
  await disk.syncDirectory("");
}

/** Leaves the damaged stores. */
async function deleteState(disk: Disk, engines: EngineOpener): Promise<void> {
  await disk.remove(`${DIRECTORY}/${COMPLETE}`); // retained-state/oldest-stays
  await disk.syncDirectory(DIRECTORY);
  const { wal } = retainedPaths;
  for (const name of await disk.list(wal)) await disk.remove(`${wal}/${name}`);
  for (const store of stores) await engines.discard(retainedPaths[store]);
  const paths = (await disk.list(DIRECTORY)).map((name) => `${DIRECTORY}/${name}`);
  for (const path of paths) if (!stores.some((store) => damagedPath(store) === path)) await disk.remove(path);
  await disk.syncDirectory(DIRECTORY);
}
