/**
 * Side files: the files in a job's `sideFiles`, which its functions need besides their input. A task opens them as
 * local files. Those in the cluster are copied once to each node.
 *
 * side-files/same-bytes. All tasks see the same bytes. If a file has changed since the job started, the job fails.
 */

import { randomUUID } from "node:crypto";
import { existsSync, renameSync, rmSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { AlthingError } from "../base/errors.ts";
import { inputChanged } from "../mapreduce/job-storage.ts";
import type { SideFile, StageDescription } from "../mapreduce/master/task-messages.ts";
import { OutputFile } from "./disk-run-store.ts";
import { hashOf } from "./shipped-program.ts";
import type { Storages } from "./storages.ts";
import type { TaskDisk } from "./task-disk.ts";

/** The attempt that needs the files first. */
export interface SideCopy {
  readonly disk: TaskDisk;
  readonly heartbeat: (() => void) | undefined;
}

/** Adds the current versions of side files. Fails with NOT_FOUND, or with REQUEST_INVALID for a directory. */
export async function withSideFiles(
  storages: Storages,
  stages: readonly StageDescription[],
): Promise<readonly StageDescription[]> {
  const found = async (named: SideFile): Promise<SideFile> => {
    const { type, path } = await storages.locationOf(named.file.path);
    if (type === "keyspace")
      throw new AlthingError("REQUEST_INVALID", `Cannot use ${path} as a side file: it has rows`);
    const files = await (await storages.at(type)).list(path);
    const [file] = files;
    if (file === undefined) throw new AlthingError("NOT_FOUND", `Cannot use ${path} as a side file: it is not there`);
    if (files.length > 1 || file.path !== path)
      throw new AlthingError("REQUEST_INVALID", `Cannot use ${path} as a side file: it is not a file`);
    return { type, file };
  };
  return await Promise.all(
    stages.map(async (stage) => {
      const named = await Promise.all(
        Object.entries(stage.sideFiles).map(async ([name, file]) => [name, await found(file)] as const),
      );
      return { ...stage, sideFiles: Object.fromEntries(named) };
    }),
  );
}

/** Resolves side files to local paths, and copies those of the cluster into `directory`. */
export class SideFiles {
  readonly #storages: Pick<Storages, "at">;
  readonly #directory: string;
  readonly #paths = new Map<string, string>();

  constructor(storages: Pick<Storages, "at">, directory: string) {
    this.#storages = storages;
    this.#directory = directory;
  }

  /** Fails with DISK_FULL, like all task writes. */
  async pathsOf(files: Readonly<Record<string, SideFile>>, copy: SideCopy): Promise<Readonly<Record<string, string>>> {
    const paths: Record<string, string> = {};
    for (const [name, file] of Object.entries(files)) paths[name] = await this.#pathOf(file, copy);
    return paths;
  }

  async #pathOf({ type, file }: SideFile, { disk, heartbeat }: SideCopy): Promise<string> {
    const id = `${type} ${file.path} ${file.version}`;
    const known = this.#paths.get(id);
    if (known !== undefined && type !== "local") return known;
    const storage = await this.#storages.at(type);
    let path = file.path;
    if (type === "local") {
      const [now] = await storage.list(path);
      if (now?.version !== file.version) throw inputChanged(path); // side-files/same-bytes
    } else {
      path = join(this.#directory, hashOf(id));
      if (!existsSync(path)) {
        await mkdir(this.#directory, { recursive: true });
        // Other tasks of this node copy it as well, and the last one wins. In a sandbox, no other directory is on the
        // same mount, as the rename requires.
        const own = new OutputFile(join(this.#directory, randomUUID()), disk);
        try {
          for await (const chunk of storage.read(file, 0)) {
            own.append(chunk);
            heartbeat?.();
          }
        } catch (error) {
          rmSync(own.path, { force: true });
          throw error;
        } finally {
          own.close();
        }
        renameSync(own.path, path);
      }
    }
    this.#paths.set(id, path);
    return path;
  }
}
