/** `althing fs put | get`: concurrent, resumable transfers. `client/files/` copies the single files. */
import { lstat, mkdir, readdir, stat } from "node:fs/promises";
import path from "node:path";
import { AlthingError } from "../../base/errors.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { clock } from "../../client/clock.ts";
import { downloadFile } from "../../client/files/download-file.ts";
import { forEachConcurrently } from "../../client/files/for-each-concurrently.ts";
import { type CopyJob, uploadFile } from "../../client/files/upload-file.ts";
import type { FileInfo } from "../../fs/files/file-service.ts";
import type { Files } from "../../fs/files/files.ts";
import { hasErrno } from "../../host/system-error.ts";
import type { CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { type FilesConnection, withFiles } from "../files/connection.ts";
import { Destinations, destinationPath, localPath, nameOf, requireFileName } from "../files/destination.ts";
import { TransferProgress } from "../files/transfer-progress.ts";
import { openStdin } from "../stdin.ts";
import type { RecursiveOptions } from "./fs.ts";

type Job = CopyJob & { readonly progress: TransferProgress };

const CONCURRENT_FILES = 16;
/** With 8 MiB parts, this limits the memory of a transfer to 64 MiB. */
const CONCURRENT_REQUESTS = 8;

/** The shared state of a transfer of many files, including the failures of individual files. */
class Transfer {
  readonly job: Job;
  readonly #context: CommandContext;
  readonly #done: string;
  #unchanged = 0;
  #failed = 0;

  constructor(context: CommandContext, { service }: FilesConnection, [verb, done]: readonly [string, string]) {
    const progress = new TransferProgress(context.output, clock, verb);
    this.#context = context;
    this.#done = done;
    this.job = { service, semaphore: new Semaphore(CONCURRENT_REQUESTS), progress, signal: context.signal };
  }

  /** An error for one local file does not stop the other files. A cluster error stops the transfer. */
  async file(
    copy: () => Promise<{ readonly record: Readonly<Record<string, unknown>>; readonly isNew: boolean }>,
  ): Promise<void> {
    try {
      const { record, isNew } = await copy();
      if (!isNew) this.#unchanged++;
      this.#context.output.record({ ...record, copied: isNew });
    } catch (error) {
      this.fail(error);
    }
  }

  /** Reports the error of a local file or directory, and throws any other. */
  fail(error: unknown): void {
    const isFileError =
      error instanceof CliFailure || hasErrno(error) || (error instanceof AlthingError && "localPath" in error.details);
    if (!isFileError || this.#context.signal.aborted) throw error;
    this.#failed++;
    this.#context.output.failure(toFailure(error));
  }

  end(): ExitName {
    const { output } = this.#context;
    const { progress } = this.job;
    progress.end();
    const unchanged = this.#unchanged === 0 ? "" : `; ${this.#unchanged} unchanged`;
    output.line(`${this.#done} ${progress.summary}${unchanged}`);
    return this.#failed === 0 ? "success" : "failure";
  }
}

function collision(verb: string, source: string, other: string, destination: string): CliFailure {
  return new CliFailure(
    "failure",
    `Cannot ${verb} ${source}: it would replace the copy of ${other} at ${destination}`,
    {
      next: `${verb} it to another destination`,
    },
  );
}

// put

interface LocalFile {
  readonly local: string;
  readonly path: string;
  readonly existing?: FileInfo | undefined;
}

export async function put(
  context: CommandContext,
  args: readonly string[],
  { recursive = false, ...options }: RecursiveOptions,
): Promise<ExitName> {
  const target = args.at(-1) ?? "";
  const sources = args.slice(0, -1);
  if (sources.length === 0)
    throw new CliFailure("usage", "Cannot store: specify a source and a destination, as in cat.jpg photos/");
  if (sources.includes("-")) {
    requireFileName("store stdin as", target);
    if (sources.length > 1) {
      throw new CliFailure("usage", `Cannot store both stdin and another source as ${target}; nothing was changed`, {
        next: "store them separately",
      });
    }
  }
  return await withFiles(context, options, async (connection) => {
    const { files } = connection;
    const transfer = new Transfer(context, connection, ["Storing", "stored"]);
    const { job } = transfer;
    const found: { readonly source: string; readonly to: string; readonly isFolder: boolean }[] = [];
    const sourceOf = new Map<string, string>();
    for (const source of sources) {
      if (source === "-") {
        const { etag } = await files.write(target, counted(openStdin(), job.progress), { signal: context.signal });
        job.progress.file();
        context.output.record({ path: target, etag, copied: true });
        continue;
      }
      const isFolder = (await stat(source)).isDirectory();
      if (isFolder && !recursive) {
        throw new CliFailure("usage", `Cannot store ${source}: it is a directory`, {
          next: "add -r to copy its contents",
        });
      }
      const name = /(^|\/)\.?$/.test(source) ? "" : path.basename(path.resolve(source));
      const to = destinationPath(target, name, isFolder);
      const other = isFolder ? undefined : sourceOf.get(to);
      if (other !== undefined) {
        if (path.resolve(other) === path.resolve(source)) continue; // two patterns of the shell match it
        throw new CliFailure("usage", `Cannot store both ${other} and ${source} as ${to}; no local file was stored`, {
          next: "end the destination with /, or store files with the same name separately",
        });
      }
      sourceOf.set(to, source);
      found.push({ source, to, isFolder });
    }
    const destinations = new Destinations(found.map(({ to }) => to));
    const counting = new AbortController();
    void measure(
      found.map(({ source }) => source),
      counting.signal,
    ).then(
      (total) => job.progress.expect(total),
      () => undefined,
    );
    const all = async function* (): AsyncGenerator<LocalFile, void, undefined> {
      for (const { source, to, isFolder } of found) {
        if (isFolder) yield* filesIn(files, source, to, context, transfer);
        else yield { local: source, path: to };
      }
    };
    try {
      await forEachConcurrently(all(), CONCURRENT_FILES, ({ local, path: to, existing }) =>
        transfer.file(async () => {
          const other = destinations.claim(to, path.resolve(local));
          if (other !== undefined) throw collision("store", local, other, to);
          const { isNew, ...record } = await uploadFile(job, local, to, existing);
          return { record, isNew };
        }),
      );
    } finally {
      counting.abort();
      job.progress.end();
    }
    return transfer.end();
  });
}

/** Yields the files of a directory, each with the existing file at its destination. Holds one listing per level. */
async function* filesIn(
  files: Files,
  folder: string,
  to: string,
  context: CommandContext,
  transfer: Transfer,
): AsyncGenerator<LocalFile, void, undefined> {
  const existing = new Map<string, FileInfo>();
  for await (const entry of files.list(to, { delimiter: "/", signal: context.signal })) {
    if (entry.type === "file") existing.set(entry.path, entry);
  }
  const entries = await readdir(folder, { withFileTypes: true }).catch((error: unknown) => transfer.fail(error));
  for (const entry of entries ?? []) {
    const [local, name] = [path.join(folder, entry.name), `${to}${entry.name}`];
    if (entry.isDirectory()) yield* filesIn(files, local, `${name}/`, context, transfer);
    else if (isPartial(entry.name)) continue;
    else if (entry.isFile() || (entry.isSymbolicLink() && !(await isDirectoryLink(local)))) {
      yield { local, path: name, existing: existing.get(name) };
    } else context.output.note(`skipped ${local}: it is neither a file nor a directory`);
  }
}

/** Symbolic links to directories are skipped, because they may form a cycle. */
const isDirectoryLink = async (link: string): Promise<boolean> => {
  try {
    return (await stat(link)).isDirectory();
  } catch {
    return false; // a dangling link: opening it reports the error
  }
};

/** The temporary file of an unfinished download. */
const isPartial = (name: string): boolean => /^\.althing-[0-9a-f]{16}\.part$/.test(name);

/** The total size of the transfer, for the progress line. */
async function measure(
  sources: readonly string[],
  signal: AbortSignal,
): Promise<{ readonly files: number; readonly bytes: number }> {
  const total = { files: 0, bytes: 0 };
  const add = async (source: string): Promise<void> => {
    signal.throwIfAborted();
    const found = await stat(source);
    if (found.isDirectory()) {
      for (const entry of await readdir(source, { withFileTypes: true })) {
        if (entry.isDirectory() || entry.isFile()) await add(path.join(source, entry.name));
      }
      return;
    }
    total.files++;
    total.bytes += found.size;
  };
  for (const source of sources) await add(source);
  return total;
}

async function* counted(
  source: AsyncIterable<Uint8Array | string>,
  progress: TransferProgress,
): AsyncGenerator<Uint8Array | string, void, undefined> {
  for await (const chunk of source) {
    yield chunk;
    progress.transferred(chunk.length);
  }
}

// get

/** Otherwise the names in a bucket could replace files outside the target. */
async function requireNoLink(target: string, directory: string, file: FileInfo): Promise<void> {
  let at = target;
  for (const name of path.relative(target, directory).split(path.sep)) {
    if (name === "") continue;
    at = path.join(at, name);
    if ((await lstat(at).catch(() => undefined))?.isSymbolicLink() !== true) continue;
    throw new CliFailure("failure", `Cannot fetch ${file.path}: ${at} is a symbolic link`, {
      next: "remove the link, or fetch that folder into it with another command",
    });
  }
}

export async function get(
  context: CommandContext,
  args: readonly string[],
  { recursive = false, ...options }: RecursiveOptions,
): Promise<ExitName> {
  const { signal } = context;
  const [sources, target] = args.length === 1 ? [args, "."] : [args.slice(0, -1), args.at(-1) ?? "."];
  if (target === "")
    throw new CliFailure("usage", "Cannot fetch files to an empty path", { next: "the current directory is ." });
  if (target === "-") throw new CliFailure("usage", "Cannot fetch files to stdout", { next: "use fs cat" });
  const isContainer = target.endsWith("/") || (await stat(target).catch(() => undefined))?.isDirectory() === true;
  if (!isContainer && sources.length > 1) {
    throw new CliFailure("usage", `Cannot fetch several files to ${target}: it is not a directory`, {
      next: "create it first",
    });
  }
  const folderSource = recursive ? undefined : sources.find((source) => source.endsWith("/"));
  if (folderSource !== undefined)
    throw new CliFailure("usage", `Cannot fetch ${folderSource}: it is a folder`, {
      next: "add -r to copy its contents",
    });
  /** Relative to the target. */
  const rootOf = (name: string): string => (recursive && name !== "" ? `${name}/` : name);
  const destinations = new Destinations(sources.map(nameOf).map(rootOf));
  return await withFiles(context, options, async (connection) => {
    const { files } = connection;
    const transfer = new Transfer(context, connection, ["Fetching", "fetched"]);
    const { job } = transfer;
    const fetch = (file: FileInfo, destination: string, local: string | undefined): Promise<void> =>
      transfer.file(async () => {
        if (local === undefined) {
          throw new CliFailure("failure", `Cannot fetch ${file.path}: its name is not a valid local path`, {
            next: `althing fs cat prints it`,
          });
        }
        const isMarker = file.path.endsWith("/");
        if (isMarker && file.size > 0) {
          throw new CliFailure("failure", `Cannot fetch ${file.path}: it has data, but the name of a folder`, {
            next: `althing fs cat prints it`,
          });
        }
        const other = isMarker ? undefined : destinations.claim(destination, file.path);
        if (other !== undefined) throw collision("fetch", file.path, other, local);
        if (recursive) await requireNoLink(target, isMarker ? local : path.dirname(local), file);
        if (isMarker) await mkdir(local, { recursive: true }); // an empty folder
        const isNew = isMarker || (await downloadFile(job, file, local));
        return { record: { path: file.path, local, size: file.size }, isNew };
      });
    try {
      for (const source of sources) {
        const name = nameOf(source);
        if (!recursive) {
          const file = await files.stat(source, { signal });
          job.progress.expect({ files: 1, bytes: file.size });
          await fetch(file, name, isContainer ? localPath(target, name) : target);
          continue;
        }
        const folder = source.endsWith("/") ? source : `${source}/`;
        const into = isContainer && name !== "" ? localPath(target, name) : target;
        const total = await files.usage(folder, { signal });
        if (total.files === 0)
          throw new CliFailure("notFound", `Cannot fetch ${folder}: there is no such folder, or it is empty`);
        job.progress.expect(total);
        await forEachConcurrently(files.list(folder, { signal }), CONCURRENT_FILES, async (entry) => {
          if (entry.type !== "file") return;
          const key = entry.path.slice(folder.length).replace(/\/$/, "");
          await fetch(entry, rootOf(name) + key, into === undefined || key === "" ? into : localPath(into, key));
        });
      }
    } finally {
      job.progress.end();
    }
    return transfer.end();
  });
}
