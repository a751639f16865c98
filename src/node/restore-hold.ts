/**
 * Holds what a restored cluster would otherwise do because of the time since its backup.
 * Owns    the list of marked saga namespaces, and removing their marks.
 * Leaves  writing the marks to `backup/restored-sagas.ts`; obeying the hold to `fs/objects/lifecycle.ts` and the
 *         saga workers.
 *
 * restore-hold/until-released. A restore turns the setting `restore.hold` on. Until an operator turns it off, no file
 *     expires, and no restored saga run is canceled by its deadline or deleted. Workers are clients and may not read
 *     settings, so each namespace has a mark instead.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import type { ClusterSettings } from "../config/cluster-settings.ts";
import type { Directory, DirectoryUpdate } from "../coordination/directory.ts";
import { SETTING_PREFIX } from "../coordination/replicated-settings.ts";
import type { Database } from "../database/database.ts";
import { encodeTuple } from "../keyspace/tuple.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../ports/background-task.ts";
import { journalRows, key, rowValues } from "../saga/journals/journal-rows.ts";
import { RESTORE_MARK } from "../saga/journals/restore-mark.ts";
import { namespaceOf, SAGA_SPACE, spaceOf } from "../saga/namespace.ts";

/** One directory entry for each marked namespace. */
const PREFIX = "restore-hold/";
const CHECK_MS = 1_000;
const REMINDER_MS = 3_600_000;

export const RESTORE_HOLD_NOTE =
  "Lifecycle rules, the trash, and the deadlines and retention of sagas are on hold until you run";
export const RELEASE_COMMAND = "setting reset restore.hold";

/** The keys of all namespaces begin with these bytes. The slice drops the terminator of the string. */
export const SAGA_PREFIX: Uint8Array = encodeTuple([SAGA_SPACE]).slice(0, -1);

/** The mark of the namespace whose keys begin with the part `space`. Undefined: there is no such namespace. */
export function restoreMark(
  space: string,
  wallMs: number,
): { readonly namespace: string; readonly key: Uint8Array; readonly value: Uint8Array } | undefined {
  const namespace = namespaceOf(space);
  if (namespace === undefined) return undefined;
  return { namespace, key: encodeTuple([spaceOf(namespace), RESTORE_MARK]), value: rowValues.encode(String(wallMs)) };
}

/** The directory entries of a new cluster whose `namespaces` have marks. */
export function holdChanges(namespaces: Iterable<string>, beginsHold: boolean): DirectoryUpdate["changes"] {
  const marked = [...namespaces].map((name) => ({ name: PREFIX + name, bytes: utf8(name) }));
  return beginsHold ? [...marked, { name: `${SETTING_PREFIX}restore.hold`, bytes: utf8("on") }] : marked;
}

export interface RestoreHoldOptions {
  readonly ports: TaskPorts;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly database: Database;
}

/** restore-hold/until-released. Every node does this, because it is idempotent. */
export function releaseRestoreHold({ ports, directory, settings, database }: RestoreHoldOptions): {
  close(): Promise<void>;
} {
  let remindedMs = Number.NEGATIVE_INFINITY;
  const step = async (signal: AbortSignal): Promise<StepResult> => {
    if (settings.get("restore.hold") === "on") {
      if (ports.clock.monotonicMs() - remindedMs < REMINDER_MS) return "idle";
      remindedMs = ports.clock.monotonicMs();
      const why = `${RESTORE_HOLD_NOTE} \`althing ${RELEASE_COMMAND}\``;
      ports.observer.observe({ type: "restore-held", level: "warn", why });
      return "idle";
    }
    const [entry] = directory.list(PREFIX);
    if (entry === undefined) return "idle";
    await journalRows(database, fromUtf8(entry.bytes)).delete(key(RESTORE_MARK));
    await directory.update({ expect: [], changes: [{ name: entry.name, bytes: undefined }] }, { signal });
    return "busy";
  };
  const isHeld = (): boolean => settings.get("restore.hold") === "on" || directory.list(PREFIX).length > 0;
  const intervalMs = (): number | undefined => (isHeld() ? CHECK_MS : undefined);
  const task = new BackgroundTask(ports, { name: "restore-hold", intervalMs, step });
  // A node that has joined later learns of the hold with its first snapshot.
  const stopListening = settings.onChange(() => {
    if (isHeld()) task.wake(CHECK_MS);
  });
  return {
    close: () => {
      stopListening();
      return task.close();
    },
  };
}
