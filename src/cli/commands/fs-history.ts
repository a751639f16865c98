/** `althing fs snapshot` and `althing fs trash`: snapshots and deleted files. */
import { hasCode } from "../../base/errors.ts";
import type { TrashedFile } from "../../fs/files/file-service.ts";
import type { Files } from "../../fs/files/files.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { withFiles } from "../files/connection.ts";
import { folderPath } from "../files/destination.ts";
import { plural, showBytes, showTime } from "../show.ts";
import { right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";
import type { MoveOptions, RecursiveOptions } from "./fs.ts";

interface SnapshotOptions extends ClientOptions {
  readonly delete?: boolean;
}

export async function snapshot(
  context: CommandContext,
  arg: string,
  name: string | undefined,
  { delete: remove = false, ...options }: SnapshotOptions,
): Promise<void> {
  const { output, signal } = context;
  const path = folderPath(arg);
  await withFiles(context, options, async ({ files }) => {
    if (name === undefined) {
      if (remove) throw new CliFailure("usage", "Cannot delete a snapshot: specify its name after the path");
      const snapshots = await files.snapshots(path, { signal });
      for (const one of snapshots) output.record(one);
      output.table(
        ["CREATED (UTC)", shrink("FILES")],
        snapshots.map((one) => [showTime(one.createdMs), one.files]),
      );
      return;
    }
    if (remove) await files.removeSnapshot(path, name, { signal });
    else await files.snapshot(path, name, { signal });
    const at = `${path.includes("/") ? path : `${path}/`}.snapshot/${name}/`;
    output.record({ path, name, files: at, ...(remove && { removed: true }) });
    output.line(remove ? `removed the snapshot ${name} of ${path}` : `created ${at}`);
  });
}

export async function keepTrash(
  context: CommandContext,
  bucket: string,
  change: number | null | undefined,
  options: ClientOptions,
): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    if (change !== undefined) await files.setTrashDays(bucket, change, { signal });
    const days = await files.trashDays(bucket, { signal });
    output.record({ bucket, days });
    output.line(
      days === null
        ? `${bucket}: the trash is disabled`
        : `${bucket}: deleted files can be restored for ${plural(days, "day")}`,
    );
  });
}

export async function listTrash(context: CommandContext, path: string, options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    const rows: string[][] = [];
    for await (const file of files.trash(path, { signal })) {
      output.record(file);
      if (!output.json) rows.push([showBytes(file.size), showTime(file.untilMs), file.path]);
    }
    output.table([right("SIZE"), "EXPIRES (UTC)", shrink("PATH")], rows);
  });
}

export async function restore(
  context: CommandContext,
  paths: readonly string[],
  { recursive = false, force = false, ...options }: RecursiveOptions & MoveOptions,
): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    for (const arg of paths) {
      if (!recursive) {
        await files.restore(arg, { replace: force, signal });
        output.record({ path: arg, restored: 1 });
        output.line(`restored ${arg}`);
        continue;
      }
      const path = folderPath(arg);
      let [restored, skipped] = [0, 0];
      let last: TrashedFile | undefined;
      for await (const file of files.trash(path, { signal })) {
        if (file.path === last?.path) continue; // an older version of the same path
        last = file;
        if (await restoreOne(files, file, force, signal)) restored++;
        else {
          skipped++;
          if (force) output.note(`skipped ${printable(file.path)}; without -r, -f replaces it in any case`);
        }
      }
      if (last === undefined)
        throw new CliFailure("notFound", `Cannot restore ${path}: no matching file is in the trash`);
      output.record({ path, restored, skipped });
      const why = force
        ? "have a file that is not newer, such as a restored one"
        : "have a newer file, which -f replaces";
      const others = skipped === 0 ? "" : `; skipped ${skipped} that ${why}`;
      output.line(`restored ${restored} files of ${path}${others}`);
    }
  });
}

/**
 * False: the path has a file that stays. `force` replaces only a newer one. A replaced file moves to the trash, so
 * otherwise a repeated command would undo the first.
 */
async function restoreOne(files: Files, file: TrashedFile, force: boolean, signal: AbortSignal): Promise<boolean> {
  try {
    await files.restore(file.path, { signal });
    return true;
  } catch (error) {
    if (!hasCode(error, "CHECK_FAILED")) throw error;
  }
  if (!force || (await files.stat(file.path, { signal })).modifiedMs <= file.modifiedMs) return false;
  await files.restore(file.path, { replace: true, signal });
  return true;
}

export async function emptyTrash(context: CommandContext, path: string, options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    const removed = await files.emptyTrash(path, { signal });
    if (removed === 0 && folderPath(path) !== path) {
      const next = `the path of a folder ends in /, as in ${folderPath(path)}`;
      throw new CliFailure("notFound", `Cannot delete ${path}: no file with this path is in the trash`, { next });
    }
    output.record({ path, removed });
    output.line(`permanently deleted ${removed} files`);
  });
}
