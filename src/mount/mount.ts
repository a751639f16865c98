/**
 * A mounted bucket, from the first request to the cluster until it is unmounted. The process that runs it must not use
 * the mount itself: a synchronous call would wait for its own event loop.
 *
 * mount/clean-unmount. Unmounting stores all buffered writes before it ends the session, which releases the locks.
 */
import { hostname } from "node:os";
import { AlthingError, isCoreError } from "../base/errors.ts";
import type { InodeService } from "../fs/inodes/inode-service.ts";
import { Cluster } from "./cluster.ts";
import { FileSystem } from "./file-system.ts";
import { Channel } from "./fuse/channel.ts";
import type { MountPoint } from "./fuse/mount-point.ts";
import type { CacheOptions } from "./inode-cache.ts";
import { Statistics } from "./statistics.ts";

export interface MountOptions extends CacheOptions {
  readonly service: InodeService;
  readonly bucket: string;
  /** The folder that becomes the root, without a trailing slash. A folder in a snapshot is mounted read-only. */
  readonly folder: string;
  readonly readOnly: boolean;
  readonly allowOther: boolean;
  /** Gets the causes of errors, of which applications see only an errno. */
  readonly log: (message: string) => void;
}

export interface Mount {
  readonly readOnly: boolean;
  readonly statistics: Statistics;
  /** Resolves when the kernel has ended the connection, for example after `umount`. `close` must still be called. */
  readonly ended: Promise<void>;
  /** In the Prometheus text format. */
  metrics(): string;
  /** Unmounts, even if the mount is in use. Counts the files that have lost writes without reporting that. */
  close(): Promise<{ readonly unreportedFiles: number }>;
}

/** The most messages that are logged in a minute. */
const LOG_BURST = 20;

export async function mount(point: MountPoint, options: MountOptions): Promise<Mount> {
  const { service, bucket, folder, allowOther } = options;
  const source = folder === "" ? bucket : `${bucket}/${folder}`;
  const isSnapshot = folder.split("/").includes(".snapshot");
  const readOnly = options.readOnly || isSnapshot;
  const statistics = new Statistics();
  const cluster = new Cluster(service, { bucket, client: `${hostname()}:${point.path}` }, statistics);
  const root = await cluster.call("resolve", { path: folder });
  if (root.attributes.type !== "directory") {
    throw new AlthingError("REQUEST_INVALID", `Cannot mount ${source}: it is not a folder`);
  }
  if (!readOnly) await cluster.session();
  const fd = await point.attach({ source, readOnly, allowOther }).catch(async (error: unknown) => {
    await cluster.close();
    throw error;
  });
  const warn = rateLimited(options.log);
  const channel = new Channel(fd, () => point.wake());
  const fileSystem = new FileSystem({ ...options, cluster, kernel: channel, root, isSnapshot, statistics, warn });
  let isAttached = true;
  const ended = channel.serve(fileSystem).finally(() => (isAttached = false));
  await Promise.race([fileSystem.initialized, ended]);
  point.raiseReadAhead();
  const syncfs = async (): Promise<boolean> => {
    // The first call also fails after an earlier rejected page, which is already recorded for its file.
    const failure = (await point.sync()) === undefined ? undefined : await point.sync();
    if (failure === undefined || !isAttached) return true; // the connection ends after the last mapping
    warn(`Cannot write back the shared mappings of open files: ${failure}`);
    return false;
  };
  return {
    readOnly,
    statistics,
    ended,
    metrics: () => statistics.render(fileSystem.gauges()),
    async close() {
      const failure = isAttached ? await point.detach() : undefined;
      if (failure !== undefined) warn(`Cannot unmount ${point.path}: ${failure}`);
      if (isAttached) await fileSystem.storeMappings(syncfs);
      channel.close();
      await ended.catch(() => undefined);
      await point.close();
      await fileSystem.drain(); // mount/clean-unmount
      const { unreportedFiles } = fileSystem;
      await cluster.close();
      return { unreportedFiles };
    },
  };
}

function rateLimited(log: (message: string) => void): (message: string, cause?: unknown) => void {
  let minute = { startedMs: 0, count: 0 };
  return (message, cause) => {
    if (performance.now() - minute.startedMs > 60_000) minute = { startedMs: performance.now(), count: 0 };
    if (++minute.count > LOG_BURST) return;
    const reason = isCoreError(cause) ? cause.message : cause instanceof Error ? cause.stack : undefined;
    log(reason === undefined ? message : `${message}: ${reason}`);
    if (minute.count === LOG_BURST) log("Further messages are suppressed for up to a minute");
  };
}
