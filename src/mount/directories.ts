/**
 * The operations on names: lookup, create, link, unlink and rename. Each change is one synchronous transaction, so it
 * is atomic among all clients, and durable when it returns.
 *
 * mount/no-negative-cache. A missing name is always asked for again, so a file is visible as soon as it is created. The
 *     one exception is a process that fills a directory which it has created within the cache timeout.
 * mount/open-survives-unlink. A file that is open in this mount stays readable and writable after this mount removes
 *     its last name. Another client may have given it that name, so a removal lists the open files, and the cluster
 *     reports which one it has kept.
 */
import { constants } from "node:fs";
import type { Found, InodeCalls, InodeRef, InodeTime } from "../fs/inodes/inode-service.ts";
import type { Cluster } from "./cluster.ts";
import type { Reply, Request } from "./fuse/channel.ts";
import { namedErrno, SyscallError } from "./fuse/errno.ts";
import { decodeName, openReply, readU64, stringsAt, typeOfMode } from "./fuse/protocol.ts";
import { currentTime, type Inode, type InodeCache } from "./inode-cache.ts";
import type { OpenFiles } from "./open-files.ts";

type NewInode = Pick<InodeCalls["create"]["request"], "type" | "target" | "device"> & { readonly mode: number };

const renameModes = [{}, { mode: "no-replace" }, { mode: "exchange" }] as const;

const nameAt = (body: Buffer, at: number, invalid?: "ENOENT"): string => decodeName(stringsAt(body, at, 1)[0], invalid);

export class Directories {
  readonly #cluster: Cluster;
  readonly #cache: InodeCache;
  readonly #files: OpenFiles;

  constructor(cluster: Cluster, cache: InodeCache, files: OpenFiles) {
    this.#cluster = cluster;
    this.#cache = cache;
    this.#files = files;
  }

  async lookup(request: Request): Promise<Reply> {
    const parent = this.#cache.get(request.nodeId);
    const name = nameAt(request.body, 0, "ENOENT");
    const { creator } = parent;
    // mount/no-negative-cache
    if (creator?.pid === request.pid && performance.now() < creator.untilMs && parent.children?.has(name) !== true) {
      throw new SyscallError("ENOENT");
    }
    return [(await this.#lookup(request, parent, name)).entry];
  }

  async mknod(request: Request): Promise<Reply> {
    const mode = request.body.readUInt32LE(0);
    const type = typeOfMode(mode);
    const device = type.endsWith("-device") ? { device: request.body.readUInt32LE(4) } : {};
    return [(await this.#create(request, nameAt(request.body, 16), { type, mode, ...device })).entry];
  }

  async mkdir(request: Request): Promise<Reply> {
    const untilMs = performance.now() + this.#cache.cacheMs;
    const mode = request.body.readUInt32LE(0);
    const { inode, entry } = await this.#create(request, nameAt(request.body, 8), { type: "directory", mode });
    inode.creator = { pid: request.pid, untilMs };
    return [entry];
  }

  async symlink(request: Request): Promise<Reply> {
    const [name, target] = stringsAt(request.body, 0, 2);
    const link = { type: "symlink", mode: 0o777, target: target?.toString("base64") ?? "" } as const;
    return [(await this.#create(request, decodeName(name), link)).entry];
  }

  /** Creates and opens a file. */
  async create(request: Request): Promise<Reply> {
    const flags = request.body.readUInt32LE(0);
    const name = nameAt(request.body, 16);
    const { inode, entry } = await this.#create(request, name, {
      type: "file",
      mode: request.body.readUInt32LE(4),
    }).catch((error: unknown) => {
      if (namedErrno(error) !== "EEXIST" || (flags & constants.O_EXCL) !== 0) throw error;
      return this.#openExisting(request, name, flags);
    });
    const handle = this.#files.createHandle(inode, flags);
    const { undo } = request;
    request.undo = () => void this.#files.close(handle).then(undo);
    return [entry, openReply(handle.id, { keepsCache: false })];
  }

  async link(request: Request): Promise<Reply> {
    const parent = this.#cache.get(request.nodeId);
    const inode = this.#cache.get(readU64(request.body, 0));
    const name = nameAt(request.body, 8);
    const found = await this.#changing([parent], () =>
      this.#cache.change(inode, (file) => this.#cluster.change("link", { parent: parent.ref, name, file })),
    );
    touch(parent, found.attributes.changed);
    return [this.#enter(request, parent, name, found, performance.now()).entry];
  }

  async unlink(request: Request, call: "unlink" | "rmdir"): Promise<Reply> {
    const parent = this.#cache.get(request.nodeId);
    const name = nameAt(request.body, 0, "ENOENT");
    await this.#removing(parent.children?.get(name), (keep) =>
      this.#changing([parent], () => {
        const entry = { parent: parent.ref, name };
        return call === "unlink" ? this.#cluster.change(call, { ...entry, keep }) : this.#cluster.change(call, entry);
      }),
    );
    this.#cache.setName(parent, name, undefined);
    if (call === "rmdir") parent.expire();
    else touch(parent, currentTime());
    return [];
  }

  async rename(request: Request, { hasFlags }: { readonly hasFlags: boolean }): Promise<Reply> {
    const { body } = request;
    const flags = renameModes[hasFlags ? body.readUInt32LE(8) : 0];
    if (flags === undefined) throw new SyscallError("EINVAL");
    const [source, target] = [this.#cache.get(request.nodeId), this.#cache.get(readU64(body, 0))];
    const [fromBytes, toBytes] = stringsAt(body, hasFlags ? 16 : 8, 2);
    const [from, to] = [decodeName(fromBytes, "ENOENT"), decodeName(toBytes)];
    const [moved, replaced] = [source.children?.get(from), target.children?.get(to)];
    const exchanged = "mode" in flags && flags.mode === "exchange" ? replaced : undefined;
    // Programs replace a file by a rename without fsync, and expect the new name to have the new contents.
    await moved?.open?.drain();
    await exchanged?.open?.drain();
    for (const replacement of [replaced && moved, exchanged]) {
      const lost = replacement && this.#files.unreportedErrorOf(replacement);
      if (lost !== undefined) throw new SyscallError(lost); // mount/errors-reach-writers
    }
    await this.#removing("mode" in flags ? undefined : replaced, (keep) =>
      this.#changing([source, target], () => {
        const names = { from: { parent: source.ref, name: from }, to: { parent: target.ref, name: to } };
        return this.#cluster.change("rename", { ...names, ...flags, keep });
      }),
    );
    this.#cache.setName(source, from, undefined);
    if (moved === undefined) target.creator = undefined;
    else this.#cache.move(moved, target, to);
    if (exchanged !== undefined) this.#cache.move(exchanged, source, from);
    const movesDirectory = [moved, replaced].some((inode) => inode?.attributes.type === "directory");
    for (const parent of [source, target]) {
      if (movesDirectory) parent.expire();
      else touch(parent, currentTime());
    }
    return [];
  }

  async #lookup(request: Request, parent: Inode, name: string): Promise<{ inode: Inode; entry: Buffer }> {
    const startedMs = performance.now();
    const found = await this.#cluster.call("lookup", { parent: parent.ref, name }).catch((error: unknown) => {
      if (namedErrno(error) !== "ENOENT") throw error;
      return undefined;
    });
    if (this.#cache.isSuperseded(parent, name, found, startedMs)) return await this.#lookup(request, parent, name);
    if (found !== undefined) return this.#enter(request, parent, name, found, startedMs);
    this.#cache.setName(parent, name, undefined);
    throw new SyscallError("ENOENT");
  }

  async #create(request: Request, name: string, what: NewInode): Promise<{ inode: Inode; entry: Buffer }> {
    const parent = this.#cache.get(request.nodeId);
    const { uid, gid } = request;
    const found = await this.#changing([parent], () =>
      this.#cluster.change("create", { parent: parent.ref, name, ...what, mode: what.mode & 0o7777, uid, gid }),
    );
    if (what.type === "directory") parent.expire();
    else touch(parent, found.attributes.changed);
    return this.#enter(request, parent, name, found, performance.now());
  }

  /**
   * Another client has created the file since the kernel's lookup. The kernel checks no permission on a file that it
   * takes for new. So unless the caller is its owner, ESTALE makes the kernel repeat the whole `open`.
   */
  async #openExisting(request: Request, name: string, flags: number): Promise<{ inode: Inode; entry: Buffer }> {
    const found = await this.#lookup(request, this.#cache.get(request.nodeId), name).catch((error: unknown) => {
      throw namedErrno(error) === "ENOENT" ? new SyscallError("ESTALE") : error;
    });
    const { type, uid, mode } = this.#cache.stat(found.inode);
    if (type === "file" && uid === request.uid && (mode & 0o600) === 0o600 && (flags & constants.O_TRUNC) === 0) {
      return found;
    }
    request.undo?.();
    throw new SyscallError("ESTALE");
  }

  #enter(request: Request, ...name: [Inode, string, Found, number]): { inode: Inode; entry: Buffer } {
    const entered = this.#cache.enter(...name);
    request.undo = () => this.#cache.forget(entered.inode.id, 1);
    return entered;
  }

  /** A change that fails shows that the cache is outdated, or may have happened after all. */
  async #changing<T>(directories: readonly Inode[], change: () => Promise<T>): Promise<T> {
    try {
      return await change();
    } catch (error) {
      for (const directory of directories) {
        directory.creator = undefined;
        directory.expire();
      }
      throw error;
    } finally {
      for (const directory of directories) directory.namesChangedMs = performance.now();
    }
  }

  /** Runs a change that takes a name from a file, which the cache takes for `inode`. mount/open-survives-unlink */
  async #removing(
    inode: Inode | undefined,
    remove: (keep: readonly string[]) => Promise<{ readonly kept?: InodeRef }>,
  ): Promise<void> {
    await inode?.open?.drain(); // first, because a write that fails waits for the removals
    const open = this.#files.namedInodes(inode);
    const removal = (async () => {
      const links = inode?.attributes.links ?? 1;
      const { kept } = await remove(open.map(({ attributes }) => attributes.inode));
      const removed = open.find(({ attributes }) => attributes.inode === kept?.inode) ?? inode;
      inode?.expire();
      if (removed === undefined) return;
      const wasLast = removed.attributes.type === "directory" || links <= 1;
      removed.isDeleted = kept === undefined && removed.open === undefined && wasLast;
      // The cached attributes are used despite their expiry while a write is in flight.
      const left = removed.isDeleted || kept !== undefined ? 0 : Math.max(1, links - 1);
      removed.attributes = { ...removed.attributes, links: left, changed: currentTime() };
      removed.expire();
      if (left === 0) this.#files.clearUnreportedError(removed); // mount/errors-outlive-handles
      if (kept !== undefined) await this.#files.keep(removed, kept);
    })();
    const ended = removal.catch(() => undefined);
    if (inode !== undefined) inode.removal = ended;
    this.#cache.removals.add(ended);
    try {
      await removal;
    } finally {
      if (inode !== undefined) inode.removal = undefined;
      this.#cache.removals.delete(ended);
    }
  }
}

/**
 * Applies a change of its entries to a directory's cached times. The kernel asks for the attributes after each change,
 * which would otherwise cost a round trip.
 */
function touch(directory: Inode, time: InodeTime): void {
  directory.attributes = { ...directory.attributes, modified: time, changed: time };
  directory.changedMs = performance.now();
}
