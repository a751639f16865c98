/** Wires the mount's components together, and routes each request of the kernel to one of them. */
import { Deferred } from "../base/deferred.ts";
import type { Found } from "../fs/inodes/inode-service.ts";
import { Attributes } from "./attributes.ts";
import type { Cluster } from "./cluster.ts";
import { Directories } from "./directories.ts";
import { FileLocks } from "./file-locks.ts";
import type { KernelCache, Reply, Request, RequestHandler } from "./fuse/channel.ts";
import { errnoOf, namedErrno, SyscallError } from "./fuse/errno.ts";
import { initReply, type Operation, opcodes, ROOT_ID, readU64, statfsReply } from "./fuse/protocol.ts";
import { isSyncCommand } from "./fuse/sync-command.ts";
import { type CacheOptions, InodeCache } from "./inode-cache.ts";
import { Listings } from "./listings.ts";
import { OpenFiles } from "./open-files.ts";
import { increment, type Statistics } from "./statistics.ts";

export interface FileSystemOptions extends CacheOptions {
  readonly cluster: Cluster;
  readonly kernel: KernelCache;
  readonly root: Found;
  /** Nothing can change, so locks need not leave the machine. */
  readonly isSnapshot: boolean;
  readonly statistics: Statistics;
  readonly warn: (message: string, cause?: unknown) => void;
}

const operations = new Map(Object.entries(opcodes).map(([name, opcode]) => [opcode as number, name as Operation]));
/** What `statfs` reports without a quota on files. Some programs take 0 for a full file system. */
const UNLIMITED_FILES = 2 ** 31;

export class FileSystem implements RequestHandler {
  /** Resolves when the kernel has sent its first request. */
  readonly initialized: Promise<void>;
  readonly #options: FileSystemOptions;
  readonly #cache: InodeCache;
  readonly #files: OpenFiles;
  readonly #handlers: Readonly<Record<Exclude<Operation, "interrupt">, RequestHandler["handle"]>>;
  #isClosing = false;

  constructor(options: FileSystemOptions) {
    const { cluster, kernel, root } = options;
    const cache = new InodeCache(cluster, kernel, root, options);
    const files = new OpenFiles({ ...options, cache });
    const directories = new Directories(cluster, cache, files);
    const listings = new Listings(cluster, cache);
    const attributes = new Attributes(cluster, cache, files);
    const locks = new FileLocks(cluster, cache, files);
    const initialized = new Deferred<void>();
    this.initialized = initialized.promise;
    this.#options = options;
    this.#cache = cache;
    this.#files = files;
    this.#handlers = {
      init: ({ body }) => {
        initialized.resolve();
        return [initReply(body, { localLocks: options.isSnapshot })];
      },
      statfs: ({ nodeId }) => this.#statfs(nodeId),
      forget: ({ nodeId, body }) => {
        cache.forget(nodeId, readU64(body, 0));
        return undefined;
      },
      batchForget: ({ body }) => {
        for (let at = 8; at < body.length; at += 16) cache.forget(readU64(body, at), readU64(body, at + 8));
        return undefined;
      },
      lookup: (request) => directories.lookup(request),
      mknod: (request) => directories.mknod(request),
      mkdir: (request) => directories.mkdir(request),
      symlink: (request) => directories.symlink(request),
      create: (request) => directories.create(request),
      link: (request) => directories.link(request),
      unlink: (request) => directories.unlink(request, "unlink"),
      rmdir: (request) => directories.unlink(request, "rmdir"),
      rename: (request) => directories.rename(request, { hasFlags: false }),
      rename2: (request) => directories.rename(request, { hasFlags: true }),
      fsyncdir: () => [], // a change of a name is durable when it returns
      opendir: (request) => (isSyncCommand(request) ? this.#syncfs().then(() => listings.open()) : listings.open()),
      readdirplus: (request) => listings.read(request),
      releasedir: (request) => listings.release(request),
      // `sync -f` opens the root, which must not need the cluster if no page is dirty.
      getattr: (request) => attributes.get(request, this.#isClosing && request.nodeId === ROOT_ID),
      setattr: (request) => attributes.set(request),
      readlink: (request) => attributes.readlink(request),
      getxattr: (request) => attributes.getXattr(request),
      listxattr: (request) => attributes.listXattrs(request),
      setxattr: (request) => attributes.setXattr(request),
      removexattr: (request) => attributes.removeXattr(request),
      fallocate: (request) => attributes.fallocate(request),
      lseek: (request) => attributes.seek(request),
      open: (request) =>
        isSyncCommand(request) ? this.#syncfs().then(() => files.open(request)) : files.open(request),
      read: (request) => files.read(request),
      write: (request) => files.write(request),
      fsync: (request) => files.fsync(request),
      syncfs: () => this.#syncfs(),
      flush: (request) => locks.flush(request),
      release: (request) => locks.release(request),
      getlk: (request) => locks.test(request),
      setlk: (request) => locks.set(request, { wait: false }),
      setlkw: (request) => locks.set(request, { wait: true }),
    };
  }

  handle(request: Request): Reply | Promise<Reply> | undefined {
    const operation = operations.get(request.opcode);
    if (operation === undefined || operation === "interrupt") throw new SyscallError("ENOSYS");
    increment(this.#options.statistics.operations, operation);
    return this.#handlers[operation](request);
  }

  onError({ opcode }: Request, error: unknown): void {
    const errno = errnoOf(error);
    increment(this.#options.statistics.errors, errno);
    if (namedErrno(error) === undefined) this.#options.warn(`${operations.get(opcode)} failed with ${errno}`, error);
  }

  /** Stores the buffered writes of all files. */
  drain(): Promise<void> {
    return this.#files.drainAll();
  }

  storeMappings(syncfs: () => Promise<boolean>): Promise<void> {
    this.#isClosing = true;
    return this.#files.storeMappings(syncfs);
  }

  get unreportedFiles(): number {
    return this.#files.unreportedFiles;
  }

  gauges(): Readonly<Record<string, number>> {
    return {
      inodes: this.#cache.size,
      open_files: this.#files.handleCount,
      write_back_bytes: this.#files.writeMemory.used,
      read_ahead_bytes: this.#files.readMemory.used,
      resident_bytes: process.memoryUsage.rss(),
    };
  }

  /** While it closes, the mount runs `sync -f` itself, and then waits for the writes and counts their errors. */
  async #syncfs(): Promise<Reply> {
    await (this.#isClosing ? this.#files.drainAll() : this.#files.syncAll());
    return [];
  }

  /** A folder below the root may have a quota of its own. */
  async #statfs(nodeId: number): Promise<Reply> {
    const inode = this.#cache.get(nodeId);
    const { path } = inode.attributes.type === "directory" ? inode : (inode.names[0]?.parent ?? this.#cache.root);
    const { freeFiles = UNLIMITED_FILES, ...usage } = await this.#options.cluster.call("statfs", { path });
    return [statfsReply({ ...usage, files: usage.files + freeFiles, freeFiles })];
  }
}
