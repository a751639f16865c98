/**
 * The storages of a job. A path whose first part is a bucket of the cluster refers to the cluster; every other path is
 * local. A leading `./`, `../` or `/` always means local, `keyspace:["user"]` means the rows with that key prefix,
 * `table:orders` and `query:SELECT …` those of SQL, and `s3://` any S3.
 *
 * The cluster client is loaded lazily: most tasks read local files, and their processes start twice as fast without it.
 */
import { resolve } from "node:path";
import { AlthingError } from "../base/errors.ts";
import type { Credentials } from "../client/credentials.ts";
import type { S3Access, S3Source } from "../client/s3-client.ts";
import type { Files } from "../fs/files/files.ts";
import type { JobStorage, StorageLocation } from "../mapreduce/job-storage.ts";
import type { OutputSink, SinkLocation } from "../mapreduce/output-sink.ts";
import { isSqlPath } from "../mapreduce/sql-locations.ts";
import { LocalStorage, withSlashes } from "./local-storage.ts";

/** How to reach the cluster. Without URLs there is only this machine. */
export interface ClusterAccess {
  /** As `urlsOf` returns them, or `unix:PATH` on a node. */
  readonly urls: readonly string[];
  readonly credentials?: Credentials | undefined;
  /** For paths that begin with `s3://`. */
  readonly s3?: S3Access | undefined;
}

export const KEYSPACE = "keyspace:";

export class Storages {
  readonly #access: ClusterAccess;
  readonly #local = new LocalStorage();
  readonly #mayBeDown: boolean;
  readonly #findS3: S3Source | undefined;
  readonly #cwd: string;
  readonly #remote = new Map<StorageLocation["type"], Promise<JobStorage>>();
  #buckets: Promise<ReadonlySet<string>> | undefined;

  /**
   * `mayBeDown`: the user did not name the cluster, so it is not an error if it is down. `cwd`: the base of relative
   * local paths.
   */
  constructor(access: ClusterAccess, mayBeDown = false, findS3?: S3Source, cwd = ".") {
    this.#cwd = cwd;
    this.#access = access;
    this.#findS3 = findS3;
    this.#mayBeDown = mayBeDown;
  }

  get access(): ClusterAccess {
    return this.#access;
  }

  get credentials(): Credentials | undefined {
    return this.#access.credentials;
  }

  /** Local paths become absolute, because executors have their own working directories. */
  async locationOf(path: string): Promise<StorageLocation> {
    // An unset shell variable must not name the working directory.
    if (path === "") throw new AlthingError("REQUEST_INVALID", "Cannot run the job: it names an empty path");
    if (path.startsWith(KEYSPACE)) return { type: "keyspace", path: path.slice(KEYSPACE.length) };
    if (isSqlPath(path)) return { type: "keyspace", path };
    if (path.startsWith("s3://")) return { type: "s3", path };
    const local: StorageLocation = { type: "local", path: withSlashes(resolve(this.#cwd, path)) };
    if (this.#access.urls.length === 0 || /^(\.{0,2}\/|\.{1,2}$)/.test(path)) return local;
    this.#buckets ??= this.#names();
    return (await this.#buckets).has(path.split("/")[0] ?? "") ? { type: "cluster", path } : local;
  }

  async at(type: StorageLocation["type"]): Promise<JobStorage> {
    if (type === "local") return this.#local;
    const opened = this.#remote.get(type) ?? this.#open(type);
    this.#remote.set(type, opened);
    return await opened.catch((error: unknown) => {
      if (this.#remote.get(type) === opened) this.#remote.delete(type); // the failure may be transient
      throw error;
    });
  }

  readonly s3Access: S3Source = async (expiredToken) => this.#access.s3 ?? (await this.#findS3?.(expiredToken)) ?? {};

  async sink(location: SinkLocation): Promise<OutputSink> {
    if (location.type === "keyspace") {
      this.#requireCluster();
      return new (await import("./table-sink.ts")).TableSink(this.#access, location.path, location.mode);
    }
    return new (await import("./s3-sink.ts")).S3Sink(this.s3Access, location.path);
  }

  #requireCluster(): void {
    if (this.#access.urls.length === 0)
      throw new AlthingError("REQUEST_INVALID", "Cannot use rows or tables: no cluster is named; use --endpoints");
  }

  close(): void {
    // A failure to open has already been reported to its caller.
    for (const opened of this.#remote.values()) void opened.then((storage) => storage.close()).catch(() => undefined);
  }

  async #open(type: Exclude<StorageLocation["type"], "local">): Promise<JobStorage> {
    if (type === "s3") {
      const { S3Storage } = await import("./s3-storage.ts");
      return new S3Storage(this.s3Access);
    }
    if (type === "keyspace") {
      this.#requireCluster();
      const { KeyspaceStorage } = await import("./keyspace-storage.ts");
      return new KeyspaceStorage(this.#access.urls, this.#access.credentials);
    }
    const { ClusterStorage } = await import("./cluster-storage.ts");
    return new ClusterStorage(await this.#files());
  }

  async #files(): Promise<Files> {
    const { openHttpFiles } = await import("../client/http-files.ts");
    return openHttpFiles(this.#access.urls, this.#access.credentials);
  }

  async #names(): Promise<ReadonlySet<string>> {
    const files = await this.#files();
    try {
      return new Set((await files.buckets()).map(({ name }) => name));
    } catch (error) {
      if (this.#mayBeDown && error instanceof AlthingError) return new Set();
      throw error;
    } finally {
      files.close();
    }
  }
}
