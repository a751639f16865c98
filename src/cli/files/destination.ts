/**
 * Computes the destination names of a copy from its arguments.
 *
 * A target is a container if it ends in `/`, is a bucket, or is an existing local directory. Any other target is the
 * new name. As with rsync, a source that ends in `/` stands for its contents.
 *
 *     put cat.jpg photos            → photos/cat.jpg            get photos/cat.jpg .          → ./cat.jpg
 *     put cat.jpg photos/mona.jpg   → photos/mona.jpg           get -r photos/2024 out/       → out/2024/…
 *     put -r site web/              → web/site/…                get -r photos/2024/ out/      → out/…
 */
import path from "node:path";
import { CliFailure } from "../failure.ts";

/** A path in the cluster for a source with this name. Folders end in `/`. */
export function destinationPath(given: string, name: string, isFolder: boolean): string {
  const target = given.replace(/\/\.$/, "/"); // as in a shell, and not an object with the name "."
  const isContainer = target.endsWith("/") || !target.includes("/");
  const folder = target.endsWith("/") ? target : `${target}/`;
  if (name === "") return folder;
  if (!isContainer) return isFolder ? folder : target;
  return isFolder ? `${folder}${name}/` : `${folder}${name}`;
}

/** A bucket or a folder as typed: `photos`, `photos/2026` and `photos/2026/`. */
export const folderPath = (arg: string): string => (arg.includes("/") && !arg.endsWith("/") ? `${arg}/` : arg);

/** The last component of a source path. Empty if the source's contents go directly into the target. */
export function nameOf(source: string): string {
  return source.endsWith("/") ? "" : source.slice(source.lastIndexOf("/") + 1);
}

/**
 * Maps an object key to a path below a local directory. Returns undefined if that is unsafe, for example because `..`
 * would leave the directory. Such keys are valid in the cluster, and a user with write permission there must not be
 * able to write to arbitrary local paths.
 */
export function localPath(directory: string, key: string): string | undefined {
  const names = key.split("/");
  const isSafe = names.every(
    (name) => name !== "" && name !== "." && name !== ".." && !name.includes("\0") && !name.includes(path.sep),
  );
  return isSafe ? path.join(directory, ...names) : undefined;
}

/** Fails if data would be stored under the name of a folder, where a listing shows it as a folder. */
export function requireFileName(verb: string, target: string): void {
  if (!/\/\.?$/.test(target)) return;
  throw new CliFailure("usage", `Cannot ${verb} ${target}: it is a folder; nothing was changed`, {
    next: `add a file name, as in ${target.replace(/\.$/, "")}NAME`,
  });
}

/**
 * Detects two files of one command with the same destination. It remembers only the destinations that several sources
 * can reach, so it uses memory only where folders are merged.
 */
export class Destinations {
  readonly #rootCounts = new Map<string, number>();
  readonly #sources = new Map<string, string>();

  /** `roots`: the destination of each source. That of a folder is empty or ends in `/`. */
  constructor(roots: readonly string[]) {
    for (const root of roots) this.#rootCounts.set(root, (this.#rootCounts.get(root) ?? 0) + 1);
  }

  /** Returns the other file that already has this destination, if there is one. */
  claim(destination: string, source: string): string | undefined {
    const folders = [...destination.matchAll(/\//g)].map(({ index }) => destination.slice(0, index + 1));
    const count = ["", ...folders, destination].reduce((sum, root) => sum + (this.#rootCounts.get(root) ?? 0), 0);
    if (count < 2) return undefined;
    const first = this.#sources.get(destination) ?? source;
    this.#sources.set(destination, first);
    return first === source ? undefined : first;
  }
}
