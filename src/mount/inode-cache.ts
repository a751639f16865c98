/**
 * The inodes that the kernel knows, with their cached attributes and names.
 *
 * mount/no-stale-overwrite. The response to a read never replaces attributes that a later request has returned, or that
 *     a local change is about to return. Otherwise a slow `stat` could shrink a file that has just been written.
 * mount/no-stale-name. A response never replaces or removes a name that was recorded after its request started. The
 *     kernel revalidates a name without the directory's lock, so a rename can overtake a lookup. A later unlink would
 *     then take the name for another file's, and not keep its open file (mount/open-survives-unlink).
 * mount/foreign-change. If a file's ETag changes other than by this mount's writes, its cached data is dropped.
 * mount/bounded-inodes. Above a limit, the kernel is asked to forget the oldest files that are not open. Directories
 *     are left to the kernel, because invalidating one breaks `getcwd` of the processes in it.
 */
import {
  ancestorsIn,
  type Found,
  type InodeAttributes,
  type InodeRef,
  type InodeTime,
} from "../fs/inodes/inode-service.ts";
import type { Cluster } from "./cluster.ts";
import type { KernelCache } from "./fuse/channel.ts";
import { namedErrno, SyscallError } from "./fuse/errno.ts";
import { entryReply, ROOT_ID, type Stat } from "./fuse/protocol.ts";

export interface CacheOptions {
  /** How long attributes and names are cached. */
  readonly cacheMs: number;
  readonly inodesMax: number;
  /** For objects that only S3 has written. */
  readonly defaults: Readonly<Record<"uid" | "gid" | "fileMode" | "directoryMode", number>>;
}

/** What the cache needs to know of an open file. */
export interface OpenState {
  /** The attributes as they will be once the buffered changes are stored. */
  overlay(stored: InodeAttributes): InodeAttributes;
  /** Stores the buffered changes. A failure is reported to the file's handles, not here. */
  drain(): Promise<void>;
}

export class Inode {
  /** The kernel's id. */
  readonly id: number;
  path: string;
  attributes: InodeAttributes;
  /** When the request that returned the attributes started. Like all such times, from `performance.now()`. */
  fetchedMs: number;
  /** Responses to requests that started before this time are outdated. */
  changedMs = 0;
  changesInFlight = 0;
  /** An ETag that was seen during a local change, and may be newer than the response to that change. */
  unexplainedEtag: string | undefined;
  /** When this mount last changed the entries of this directory. */
  namesChangedMs = 0;
  /** The kernel's references. */
  lookups = 0;
  names: readonly { readonly parent: Inode; readonly name: string; readonly sinceMs: number }[] = [];
  children: Map<string, Inode> | undefined;
  /** The process that has just created this directory. Until `untilMs`, `children` counts as complete for it. */
  creator: { readonly pid: number; readonly untilMs: number } | undefined;
  /** Valid as long as `of` is the cached attributes. */
  xattrs: { readonly values: ReadonlyMap<string, string>; readonly of: InodeAttributes } | undefined;
  open: OpenState | undefined;
  /** Increases whenever data that was read earlier may be outdated. */
  dataVersion = 0;
  hasStalePages = false;
  wasRead = false;
  /** The last invalidation of the kernel's pages. */
  invalidation: Promise<void> | undefined;
  /** An unlink or rename in flight that may remove the inode. Never rejects. */
  removal: Promise<unknown> | undefined;
  /** This mount has deleted it. The kernel may still ask for its attributes, for example those of an open FIFO. */
  isDeleted = false;
  /** Another client has changed its path since the kernel last looked it up (mount/open-by-current-name). */
  hasMoved = false;
  /** The threads whose `open` has failed for that reason. The kernel repeats an `open` only once. */
  reopeners: Set<number> | undefined;
  readonly #ancestors: readonly string[];
  /** The entries of a directory share one list. */
  #ancestorsOfEntries: readonly string[] | undefined;

  constructor(id: number, found: Found, fetchedMs: number, parent?: Inode) {
    this.id = id;
    this.#ancestors =
      parent === undefined ? (found.ancestors ?? []) : (parent.#ancestorsOfEntries ??= ancestorsIn(parent.ref));
    this.path = found.path;
    this.attributes = found.attributes;
    this.fetchedMs = fetchedMs;
  }

  get ref(): InodeRef {
    return { path: this.path, inode: this.attributes.inode, ancestors: this.#ancestors };
  }

  /** The attributes including buffered changes. */
  get current(): InodeAttributes {
    return this.open?.overlay(this.attributes) ?? this.attributes;
  }

  pathOf(name: string): string {
    return this.path === "" ? name : `${this.path}/${name}`;
  }

  /** The next use fetches the attributes again. */
  expire(): void {
    this.fetchedMs = Number.NEGATIVE_INFINITY;
    this.changedMs = performance.now();
  }
}

export function currentTime(): InodeTime {
  const ms = Date.now();
  return [Math.floor(ms / 1000), (ms % 1000) * 1e6];
}

export class InodeCache {
  readonly root: Inode;
  /** The unlinks and renames in flight. Each may remove any open file. They never reject. */
  readonly removals: Set<Promise<unknown>> = new Set();
  readonly cacheMs: number;
  readonly #cluster: Cluster;
  readonly #kernel: KernelCache;
  readonly #options: CacheOptions;
  /** In the order of their last lookup. */
  readonly #byId = new Map<number, Inode>();
  readonly #byNumber = new Map<string, Inode>();
  #lastId = ROOT_ID;
  #evictAbove: number;
  #isEvicting = false;
  #isEvictionDue = false;

  constructor(cluster: Cluster, kernel: KernelCache, root: Found, options: CacheOptions) {
    this.#cluster = cluster;
    this.#kernel = kernel;
    this.#options = options;
    this.#evictAbove = options.inodesMax;
    this.cacheMs = options.cacheMs;
    this.root = new Inode(ROOT_ID, root, Number.NEGATIVE_INFINITY);
    this.#byId.set(ROOT_ID, this.root);
  }

  get size(): number {
    return this.#byId.size;
  }

  get(id: number): Inode {
    const inode = this.#byId.get(id);
    if (inode === undefined) throw new SyscallError("ESTALE");
    return inode;
  }

  stat(inode: Inode): Stat {
    const attributes = inode.current;
    const { uid, gid, fileMode, directoryMode } = this.#options.defaults;
    return {
      ...attributes,
      mode: attributes.mode ?? (attributes.type === "directory" ? directoryMode : fileMode),
      uid: attributes.uid ?? uid,
      gid: attributes.gid ?? gid,
      validMs: this.remainingMs(inode.fetchedMs),
    };
  }

  /** How much longer the response to a request that started at `startedMs` may be used. */
  remainingMs(startedMs: number): number {
    return Math.max(0, startedMs + this.cacheMs - performance.now());
  }

  /** Records a name that the kernel is about to learn, and counts its reference. */
  enter(parent: Inode, name: string, found: Found, startedMs: number): { inode: Inode; entry: Buffer } {
    let inode = this.#byNumber.get(found.attributes.inode);
    if (inode === undefined || inode.isDeleted || inode.attributes.type !== found.attributes.type) {
      inode = new Inode(++this.#lastId, found, startedMs, parent);
      this.#byNumber.set(inode.attributes.inode, inode);
    } else {
      this.observe(inode, found, startedMs);
      this.#byId.delete(inode.id);
    }
    this.#byId.set(inode.id, inode);
    inode.lookups++;
    this.setName(parent, name, inode);
    if (inode.hasMoved) this.#invalidateOldNames(inode, parent, name);
    if (this.#byId.size > this.#evictAbove) void this.#evict();
    return { inode, entry: entryReply(inode.id, this.stat(inode), this.remainingMs(startedMs)) };
  }

  forget(id: number, lookups: number): void {
    const inode = this.#byId.get(id);
    if (inode === undefined || inode === this.root) return;
    inode.lookups -= lookups;
    if (inode.lookups > 0) return;
    this.#byId.delete(id);
    if (this.#byNumber.get(inode.attributes.inode) === inode) this.#byNumber.delete(inode.attributes.inode);
    for (const { parent, name } of inode.names) {
      parent.children?.delete(name);
      parent.creator = undefined;
    }
    inode.names = [];
  }

  /** mount/no-stale-name. `found` is the response to a request that started at `startedMs`. Undefined: ENOENT. */
  isSuperseded(parent: Inode, name: string, found: Found | undefined, startedMs: number): boolean {
    const known = parent.children?.get(name);
    if (known === undefined || known.attributes.inode === found?.attributes.inode) return false;
    return known.names.some((one) => one.parent === parent && one.name === name && one.sinceMs >= startedMs);
  }

  /** Records what a name refers to. Undefined: nothing. */
  setName(parent: Inode, name: string, inode: Inode | undefined): void {
    const before = parent.children?.get(name);
    if (before === inode) return;
    if (before !== undefined) before.names = before.names.filter((one) => one.parent !== parent || one.name !== name);
    if (inode === undefined) parent.children?.delete(name);
    else {
      (parent.children ??= new Map()).set(name, inode);
      inode.names = inode.names.concat({ parent, name, sinceMs: performance.now() });
    }
  }

  /** Records a local rename, also in the paths below a directory. */
  move(inode: Inode, parent: Inode, name: string): void {
    this.setName(parent, name, inode);
    inode.path = parent.pathOf(name);
    inode.hasMoved = false;
    inode.expire();
    const moved = new Set([inode]); // renames by other clients can leave cycles among the cached names
    for (const directory of moved) {
      for (const [childName, child] of directory.children ?? []) {
        if (moved.has(child)) continue;
        child.path = directory.pathOf(childName);
        moved.add(child);
      }
    }
  }

  /** Takes the attributes from the response to a read. */
  observe(inode: Inode, found: Found, startedMs: number): void {
    if (startedMs < inode.changedMs || inode.changesInFlight > 0) return; // mount/no-stale-overwrite
    if (found.attributes.etag !== inode.attributes.etag) this.dropData(inode); // mount/foreign-change
    inode.hasMoved ||= inode.path !== found.path;
    inode.path = found.path;
    inode.attributes = found.attributes;
    inode.fetchedMs = inode.changedMs = startedMs;
    inode.unexplainedEtag = undefined;
  }

  /** As `observe`, but a concurrent local change does not hide another client's (mount/foreign-change). */
  revalidate(inode: Inode, found: Found, startedMs: number): void {
    this.observe(inode, found, startedMs);
    if (found.attributes.etag === inode.attributes.etag) return;
    if (startedMs >= inode.changedMs) inode.attributes = { ...inode.attributes, size: found.attributes.size };
    else inode.expire(); // either response may be the newer one
    inode.unexplainedEtag = found.attributes.etag;
    this.dropData(inode);
  }

  /** Takes the attributes from the response to a change. */
  adopt(inode: Inode, found: Found): void {
    inode.hasMoved ||= inode.path !== found.path;
    inode.path = found.path;
    inode.attributes = found.attributes;
    inode.fetchedMs = inode.changedMs = performance.now();
    if (inode.unexplainedEtag === found.attributes.etag) inode.unexplainedEtag = undefined;
    if (inode.unexplainedEtag !== undefined) inode.expire(); // mount/foreign-change
  }

  async refresh(inode: Inode, options: { readonly forWriting?: boolean } = {}): Promise<void> {
    const startedMs = performance.now();
    const found = await this.withRef(inode, (file) => this.#cluster.call("getattr", { file, ...options }));
    this.revalidate(inode, found, startedMs);
  }

  isFresh(inode: Inode): boolean {
    return inode.isDeleted || inode.changesInFlight > 0 || this.remainingMs(inode.fetchedMs) > 0;
  }

  /** Changes an inode in the cluster, after its buffered writes. */
  async change(
    inode: Inode,
    send: (file: InodeRef) => Promise<Found>,
    { changesData }: { readonly changesData?: boolean } = {},
  ): Promise<Found> {
    await inode.open?.drain();
    inode.changesInFlight++;
    try {
      const found = await this.withRef(inode, send);
      if (changesData === true) {
        // The kernel adjusts its pages, but the new ETag may hide a change by another client.
        inode.dataVersion++;
        inode.hasStalePages = true;
      } else if (found.attributes.etag !== inode.attributes.etag) this.dropData(inode);
      this.adopt(inode, found);
      return found;
    } catch (error) {
      inode.expire();
      throw error;
    } finally {
      inode.changesInFlight--;
    }
  }

  /** Sends a request, and again if a concurrent local unlink or rename has moved the inode. */
  async withRef<T>(inode: Inode, send: (file: InodeRef) => Promise<T>): Promise<T> {
    const { ref } = inode;
    try {
      return await send(ref);
    } catch (error) {
      if (namedErrno(error) !== "ESTALE") throw error;
      await Promise.all(this.removals);
      if (inode.path === ref.path) throw error;
      return await send(inode.ref);
    }
  }

  /** Drops the read-ahead and the kernel's pages. The pages of a closed file are dropped when it is opened. */
  dropData(inode: Inode): void {
    inode.dataVersion++;
    inode.wasRead = false;
    inode.hasStalePages = inode.open === undefined;
    if (inode.open !== undefined) inode.invalidation = this.#kernel.invalidateData(inode.id);
  }

  /** mount/open-by-current-name. It cannot wait, because the kernel holds a directory's lock during a lookup. */
  #invalidateOldNames(inode: Inode, parent: Inode, name: string): void {
    inode.hasMoved = false;
    if (inode.attributes.type !== "file" || inode.attributes.links !== 1) return;
    for (const old of inode.names) {
      if (old.parent !== parent || old.name !== name) void this.#kernel.invalidateName(old.parent.id, old.name);
    }
  }

  /** mount/bounded-inodes. A pass is repeated for the inodes that were entered during it. */
  async #evict(): Promise<void> {
    this.#isEvictionDue = true;
    if (this.#isEvicting) return;
    this.#isEvicting = true;
    while (this.#isEvictionDue && this.#byId.size > this.#evictAbove) {
      this.#isEvictionDue = false;
      await this.#evictOldest();
    }
    this.#isEvicting = false;
  }

  async #evictOldest(): Promise<void> {
    const { inodesMax } = this.#options;
    const step = Math.ceil(inodesMax / 10);
    const oldest = [...this.#byId.values()]
      .filter((inode) => inode.attributes.type !== "directory" && inode.open === undefined)
      .slice(0, this.#byId.size - inodesMax + step)
      .flatMap((inode) => inode.names);
    this.#evictAbove = oldest.length < step ? this.#byId.size + step : inodesMax;
    // In groups, because the kernel waits for the directory's lock, which a listing holds most of the time.
    for (let from = 0; from < oldest.length; from += 256) {
      const group = oldest.slice(from, from + 256);
      await Promise.all(group.map(({ parent, name }) => this.#kernel.invalidateName(parent.id, name)));
    }
  }
}
