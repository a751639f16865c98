/** `althing fs`: the commands for names and single files. `put` and `get` are in `fs-copy.ts`. */

import { hasCode, isCoreError } from "../../base/errors.ts";
import { forEachConcurrently } from "../../client/files/for-each-concurrently.ts";
import type { FileInfo } from "../../fs/files/file-service.ts";
import type { FileEntry, Files } from "../../fs/files/files.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { withFiles } from "../files/connection.ts";
import { destinationPath, folderPath, nameOf, requireFileName } from "../files/destination.ts";
import { plural, showBytes, showTime } from "../show.ts";
import { readValue } from "../stdin.ts";
import { renderTable, right, shrink } from "../table.ts";
import { describeLayout } from "./fs-erasure.ts";

export interface RecursiveOptions extends ClientOptions {
  readonly recursive?: boolean;
}

export interface MoveOptions extends ClientOptions {
  readonly force?: boolean;
}

interface QuotaOptions extends ClientOptions {
  readonly bytes?: number | "none";
  readonly files?: number | "none";
}

const PAGE_ROWS = 1_000;
const CONCURRENT_COPIES = 16;

const entryColumns = [right("SIZE"), "MODIFIED (UTC)", shrink("NAME")];

export async function ls(
  context: CommandContext,
  arg: string | undefined,
  { recursive = false, ...options }: RecursiveOptions,
): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    if (arg === undefined) {
      const buckets = await files.buckets({ signal });
      for (const bucket of buckets) output.record(bucket);
      output.table(
        ["BUCKET", "CREATED (UTC)"],
        buckets.map(({ name, createdMs }) => [name, showTime(createdMs)]),
      );
      return;
    }
    // A bucket is listed as a folder. Any other path is a prefix.
    const path = arg.includes("/") ? arg : `${arg}/`;
    const parent = path.slice(0, path.lastIndexOf("/") + 1);
    let rows: FileEntry[] = [];
    let isFirst = true;
    const print = (): void => {
      const cells = rows.map((entry) => {
        const name = entry.path.slice(parent.length);
        return entry.type === "folder" ? ["", "", name] : [showBytes(entry.size), showTime(entry.modifiedMs), name];
      });
      const lines = renderTable(entryColumns, cells, output.style);
      for (const line of isFirst ? lines : lines.slice(1)) output.line(line);
      isFirst = false;
      rows = [];
    };
    for await (const entry of files.list(path, { signal, ...(recursive ? {} : { delimiter: "/" }) })) {
      output.record(entry);
      if (!output.json) rows.push(entry);
      if (rows.length === PAGE_ROWS) print();
    }
    if (rows.length > 0 || isFirst) print();
  });
}

export async function cat(context: CommandContext, paths: readonly string[], options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    for (const path of paths) {
      if (output.json)
        output.record({ path, base64: Buffer.from(await files.bytes(path, { signal })).toString("base64") });
      else await output.stream(files.stream(path, { signal }));
    }
  });
}

export async function mkdir(context: CommandContext, path: string, options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    const name = path.replace(/\/$/, "");
    const isBucket = !name.includes("/");
    if (isBucket) await files.createBucket(name, { signal });
    // S3 represents an empty folder by this marker object
    else await files.write(`${name}/`, "", { signal, createNew: true });
    output.record({ path: isBucket ? name : `${name}/`, created: true });
    output.line(isBucket ? `created the bucket ${name}` : `created ${name}/`);
  });
}

export async function rm(
  context: CommandContext,
  paths: readonly string[],
  { recursive = false, ...options }: RecursiveOptions,
): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    for (const path of paths) {
      const isBucket = !path.includes("/");
      let removed = 1;
      if (recursive) removed = await (isBucket ? removeFullBucket : removeTree)(files, path, signal);
      else if (isBucket) await files.removeBucket(path, { signal });
      else {
        await files.stat(path, { signal }); // fails if there is no such file
        if (path.endsWith("/")) await requireEmpty(files, path, signal);
        await files.remove(path, { signal });
      }
      output.record({ path, removed });
      output.line(recursive ? `removed ${path}, ${removed} files` : `removed ${path}`);
    }
  });
}

/** Otherwise only the folder's marker would be removed, with the mode and the owner of its directory. */
async function requireEmpty(files: Files, folder: string, signal: AbortSignal): Promise<void> {
  for await (const { path } of files.list(folder, { signal })) {
    if (path === folder) continue;
    throw new CliFailure("conflict", `Cannot remove ${folder}: it is not empty`, {
      next: "add -r to remove its files",
    });
  }
}

/** Files are removed page by page, so an error may come after many of them. */
async function removeContents(files: Files, folder: string, signal: AbortSignal): Promise<number> {
  return await files.remove(folder, { recursive: true, signal }).catch((error: unknown) => {
    if (!isCoreError(error) || hasCode(error, "NOT_FOUND") || signal.aborted) throw error;
    throw incomplete(error, `other files of ${folder} may have been removed`);
  });
}

/** The error of one file, which may say that nothing was changed, with what the whole command has done. */
function incomplete(cause: unknown, done: string): CliFailure {
  const failure = toFailure(cause);
  return failure.with({ message: `${failure.message.replace("; nothing was changed", "")}; ${done}` });
}

/** Removes the file and the folder with this path. Returns the number of files. */
async function removeTree(files: Files, path: string, signal: AbortSignal): Promise<number> {
  let removed = await removeContents(files, folderPath(path), signal);
  if (!path.endsWith("/") && (await files.exists(path, { signal }))) removed += await files.remove(path, { signal });
  if (removed === 0) throw new CliFailure("notFound", `Cannot remove ${path}: there is no such file or folder`);
  return removed;
}

/** Returns the number of files. None is removed if a snapshot, a subscription or the trash keeps the bucket. */
async function removeFullBucket(files: Files, bucket: string, signal: AbortSignal): Promise<number> {
  for (let removed: number | undefined; ; removed = await removeContents(files, bucket, signal)) {
    try {
      await files.removeBucket(bucket, { signal });
      return removed ?? 0;
    } catch (error) {
      if (!isCoreError(error)) throw error;
      const { reason } = error.details;
      if (reason !== "bucket-not-empty" && reason !== "bucket-in-use") throw error;
      const hasFiles = removed === undefined && reason === "bucket-not-empty";
      if (hasFiles && (await files.trash(bucket, { signal }).next()).done === true) continue;
      const why = hasFiles ? `Cannot delete the bucket ${bucket}: its trash is not empty` : error.message;
      // The usual hint for a bucket that is not empty would be the command that has just failed.
      const next = "-r leaves older versions, which `aws s3api list-object-versions` shows, snapshots and the trash";
      const done = removed === undefined ? "nothing was changed" : `${plural(removed, "file")} had been removed`;
      throw new CliFailure("conflict", `${why}; ${done}`, { code: error.code, next, cause: error });
    }
  }
}

/** Within a bucket, a move is an atomic rename. Between buckets it removes each file that it has copied. */
export async function mv(
  context: CommandContext,
  from: string,
  target: string,
  { force = false, ...options }: MoveOptions,
): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    const isFolder = from.endsWith("/");
    const to = destinationPath(target, isFolder ? "" : nameOf(from), isFolder);
    if (bucketOf(from) === bucketOf(to)) await files.rename(from, to, { replace: force, signal });
    else {
      let [copied, moved] = [0, 0];
      await forEachFile(files, { verb: "move", from, to, signal }, async (file, path) => {
        await copyFile(files, file, path, { createNew: !force, signal }).catch((error: unknown) => {
          // Folders are merged, so a marker that exists is no conflict
          if (!(hasCode(error, "CHECK_FAILED") && file.size === 0 && path.endsWith("/"))) throw error;
        });
        copied++;
        await files.remove(file.path, { ifMatch: file.etag, signal }).catch((error: unknown) => {
          if (!hasCode(error, "CHECK_FAILED")) throw error;
          const message = `Cannot move ${file.path}: it was changed during the move; it was copied, but not removed`;
          throw new CliFailure("conflict", message, { next: "stop its writer, and repeat the command with --force" });
        });
        moved++;
      }).catch((error: unknown) => {
        if (copied === 0 || !isCoreError(error)) throw error;
        throw incomplete(
          error,
          `the move is incomplete, with ${plural(copied, "file")} copied and ${moved} of them removed`,
        );
      });
    }
    output.record({ from, to });
    output.line(`moved ${from} to ${to}`);
  });
}

export async function cp(
  context: CommandContext,
  from: string,
  target: string,
  { recursive = false, ...options }: RecursiveOptions,
): Promise<void> {
  const { output, signal } = context;
  if (!recursive && from.endsWith("/"))
    throw new CliFailure("usage", `Cannot copy ${from}: it is a folder`, { next: "add -r to copy its contents" });
  await withFiles(context, options, async ({ files }) => {
    const to = destinationPath(target, nameOf(from), recursive);
    const source = recursive && !from.endsWith("/") ? `${from}/` : from;
    if (to === source) {
      throw new CliFailure("usage", `Cannot copy ${source} onto itself; nothing was changed`, {
        next: "choose another destination",
      });
    }
    // Later pages of the listing would contain the copies
    if (source.endsWith("/") && to.startsWith(source)) {
      throw new CliFailure("usage", `Cannot copy ${source} to ${to}: a folder cannot be copied into itself`, {
        next: "choose a destination outside it, or take a snapshot",
      });
    }
    if (source.endsWith("/") && source.startsWith(to)) {
      const inner = source + source.slice(to.length);
      for await (const _ of files.list(inner, { signal })) {
        const message = `Cannot copy ${source} to ${to}: ${inner} would be copied into the source; nothing was changed`;
        throw new CliFailure("usage", message, { next: "rename the source first, or copy from a snapshot of it" });
      }
    }
    const copied = await forEachFile(files, { verb: "copy", from: source, to, signal }, (file, path) =>
      copyFile(files, file, path, { createNew: false, signal }),
    );
    output.record({ from: source, to, copied });
    output.line(recursive ? `copied ${copied} files to ${to}` : `copied ${from} to ${to}`);
  });
}

/** Calls `work` with a file, or with each file of a folder, whose path ends in `/`. Returns their number. */
async function forEachFile(
  files: Files,
  { verb, from, to, signal }: { verb: string; from: string; to: string; signal: AbortSignal },
  work: (file: FileInfo, to: string) => Promise<void>,
): Promise<number> {
  const entries = from.endsWith("/") ? files.list(from, { signal }) : [await files.stat(from, { signal })];
  let count = 0;
  await forEachConcurrently<FileEntry | FileInfo>(entries, CONCURRENT_COPIES, async (entry) => {
    if ("etag" in entry) await work(entry, to + entry.path.slice(from.length));
    count++;
  });
  if (count === 0) throw new CliFailure("notFound", `Cannot ${verb} ${from}: there is no such folder`);
  return count;
}

/** Only metadata is written; the contents are shared. The root of a bucket has no marker, so it does not get one. */
async function copyFile(
  files: Files,
  { path, size }: FileInfo,
  to: string,
  options: { readonly createNew: boolean; readonly signal: AbortSignal },
): Promise<void> {
  if (size > 0 || to !== `${bucketOf(to)}/`) await files.copy(path, to, options);
}

export async function du(context: CommandContext, arg: readonly string[], options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    const paths = arg.length > 0 ? arg : (await files.buckets({ signal })).map(({ name }) => name);
    const rows: string[][] = [];
    for (const path of paths) {
      const used = await files.usage(path, { signal });
      output.record({ path, ...used });
      const pending = used.pendingBytes === undefined ? "" : ` (and ${showBytes(used.pendingBytes)} being freed)`;
      rows.push([showBytes(used.bytes), String(used.files), path + pending]);
    }
    output.table([right("SIZE"), right("FILES"), "PATH"], rows);
  });
}

/** The exit code is 3 if a problem is found. */
export async function doctor(context: CommandContext, options: ClientOptions): Promise<ExitName> {
  const { output, signal } = context;
  return await withFiles(context, options, async ({ files }) => {
    const report = await files.health({ signal });
    output.record(report);
    const titles = ["NODE", "SIZE", "TO FREE", "MISSING", "DAMAGED", "LOST"];
    const hasShards = report.erasure.length > 0 || report.nodes.some(({ state }) => (state?.shards ?? 0) > 0);
    if (hasShards) titles.push("SHARDS", "CONVERTING");
    const rows = report.nodes.map(({ node, state }) =>
      state === undefined
        ? [String(node), "unreachable", ...titles.slice(2).map(() => "")]
        : [
            String(node),
            showBytes(state.bytes),
            showBytes(state.orphanBytes + state.garbageBytes),
            ...[state.missing, state.damaged, state.lost].map(String),
            ...(hasShards ? [state.shards, state.converting].map(String) : []),
          ],
    );
    output.table(titles.map(right), rows);
    for (const policy of report.erasure) output.line(describeLayout(policy.bucket, policy));
    for (const problem of report.problems) output.line(problem);
    const healthy = hasShards ? "Every file has all its copies or shards" : "Every file is fully replicated";
    const hasLost = report.nodes.some(({ state }) => (state?.lost ?? 0) > 0);
    const repair = `The nodes repair missing replicas automatically${hasLost ? ", but not the lost parts" : ""}`;
    output.line(report.healthy ? healthy : repair);
    return report.healthy ? "success" : "unhealthy";
  });
}

export async function stat(context: CommandContext, path: string, options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  await withFiles(context, options, async ({ files }) => {
    const file = await files.stat(path, { signal });
    const blocks = await files.blockLocations(path, { signal });
    output.record({ ...file, blocks });
    const nodes = [...new Set(blocks.flatMap((block) => block.nodes))].sort((a, b) => a - b);
    const lines = [
      ["path", file.path],
      ["size", `${showBytes(file.size)} (${file.size} bytes)`],
      ["modified", `${showTime(file.modifiedMs)} UTC`],
      ["etag", file.etag],
      ["type", file.contentType ?? ""],
      ...Object.entries(file.metadata),
      ["on nodes", nodes.length === 0 ? "inline in the metadata" : nodes.join(", ")],
    ];
    for (const [name = "", value = ""] of lines) if (value !== "") output.line(`${name.padEnd(10)}${value}`);
  });
}

export async function append(
  context: CommandContext,
  path: string,
  text: string | undefined,
  options: ClientOptions,
): Promise<void> {
  const { output, signal } = context;
  requireFileName("append to", path);
  const bytes = await readValue(text, signal, `append to ${path}`);
  await withFiles(context, options, async ({ files }) => {
    const { offset } = await files.append(path, bytes, { signal });
    output.record({ path, offset, bytes: bytes.length });
    output.line(`appended ${showBytes(bytes.length)} to ${path} at ${offset}`);
  });
}

export async function quota(
  context: CommandContext,
  arg: string,
  { bytes, files: count, ...options }: QuotaOptions,
): Promise<void> {
  const { output, signal } = context;
  const path = folderPath(arg);
  await withFiles(context, options, async ({ files }) => {
    const change = {
      ...(bytes === undefined ? {} : { bytes: bytes === "none" ? null : bytes }),
      ...(count === undefined ? {} : { files: count === "none" ? null : count }),
    };
    if (Object.keys(change).length > 0) await files.setQuota(path, change, { signal });
    const limit = await files.quota(path, { signal });
    const used = await files.usage(path, { signal });
    const folders = (await files.folderQuotas(path, { signal })).filter((folder) => folder.path !== path);
    output.record({ path, ...limit, used, folders });
    output.line(
      `${path}: ${showBytes(used.bytes)} used, limit ${limit.bytes === null ? "none" : showBytes(limit.bytes)}`,
    );
    output.line(`${" ".repeat(path.length)}  ${used.files} files, limit ${limit.files ?? "none"}`);
    if (used.pendingBytes !== undefined) {
      output.line(`${" ".repeat(path.length)}  ${showBytes(used.pendingBytes)} of deleted files are being freed`);
    }
    if (folders.length === 0) return;
    output.table(
      [right("SIZE"), right("FILES"), shrink("QUOTA OF")],
      folders.map((one) => [one.bytes === null ? "" : showBytes(one.bytes), String(one.files ?? ""), one.path]),
    );
  });
}

const bucketOf = (path: string): string => path.split("/", 1)[0] ?? "";
