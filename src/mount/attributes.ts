/** The operations on one inode other than reads, writes and locks: attributes, extended attributes, and holes. */
import { FILE_BYTES_MAX } from "../fs/inodes/inode-requests.ts";
import type { AttributeChange, Found, InodeCalls, InodeRef } from "../fs/inodes/inode-service.ts";
import type { ClientSession } from "../fs/sessions/client-session.ts";
import type { Cluster } from "./cluster.ts";
import type { Reply, Request } from "./fuse/channel.ts";
import { SyscallError } from "./fuse/errno.ts";
import { attributesReply, decodeName, numberReply, readTime, readU64, stringsAt } from "./fuse/protocol.ts";
import { currentTime, type Inode, type InodeCache } from "./inode-cache.ts";
import { type Handle, type OpenFiles, usable } from "./open-files.ts";

type DataChange = (session: ClientSession, file: InodeRef) => Promise<Found>;

/** The bits of `fuse_setattr_in.valid`. */
const sets = { mode: 1, uid: 2, gid: 4, size: 8, accessed: 16, modified: 32, handle: 64, accessedNow: 128, now: 256 };
const fallocateModes = { keepSize: 1, punchHole: 2, zeroRange: 16 };
const xattrConditions = [{}, { only: "create" }, { only: "replace" }] as const;
const SEEK_DATA = 3;
const RANGES_PER_REQUEST = 256;
/** Created once, because a stack trace costs more than the rest of a small write. */
const noData = new SyscallError("ENODATA");

/** Access control lists, in `system.`, are rejected because nothing would enforce them. */
function xattrName(bytes: Buffer | undefined, invalid: "EILSEQ" | "ENODATA"): string {
  const name = decodeName(bytes, invalid);
  if (!/^(?:user|trusted|security)\./.test(name)) throw new SyscallError("EOPNOTSUPP");
  return name;
}

/** A caller asks for the size with an empty buffer. */
function sizedReply(value: Buffer, room: number): Reply {
  if (room === 0) return [numberReply(value.length)];
  if (value.length > room) throw new SyscallError("ERANGE");
  return [value];
}

function checkedSize(size: number): number {
  if (size > FILE_BYTES_MAX) throw new SyscallError("EFBIG");
  return size;
}

export class Attributes {
  readonly #cluster: Cluster;
  readonly #cache: InodeCache;
  readonly #files: OpenFiles;

  constructor(cluster: Cluster, cache: InodeCache, files: OpenFiles) {
    this.#cluster = cluster;
    this.#cache = cache;
    this.#files = files;
  }

  get({ nodeId }: Request, mayBeStale: boolean): Reply | Promise<Reply> {
    const inode = this.#cache.get(nodeId);
    const reply = (): Reply => [attributesReply(this.#cache.stat(inode))];
    return mayBeStale || this.#cache.isFresh(inode) ? reply() : this.#cache.refresh(inode).then(reply);
  }

  async set(request: Request): Promise<Reply> {
    const { body } = request;
    const inode = this.#cache.get(request.nodeId);
    const has = (bit: number): boolean => (body.readUInt32LE(0) & bit) !== 0;
    const now = currentTime();
    const change: AttributeChange = {
      ...(has(sets.mode) ? { mode: body.readUInt32LE(68) & 0o7777 } : {}),
      ...(has(sets.uid) ? { uid: body.readUInt32LE(76) } : {}),
      ...(has(sets.gid) ? { gid: body.readUInt32LE(80) } : {}),
      ...(has(sets.accessed) ? { accessed: has(sets.accessedNow) ? now : readTime(body, 32, 56) } : {}),
      ...(has(sets.modified) ? { modified: has(sets.now) ? now : readTime(body, 40, 60) } : {}),
    };
    if (has(sets.size)) {
      const size = checkedSize(readU64(body, 16));
      const handle = has(sets.handle) ? this.#files.handleOf(request, 8) : undefined;
      await this.#changeData(inode, handle, (session, file) =>
        session.change("setattr", { file, modified: now, ...change, size }),
      );
      if (size === 0) this.#files.clearUnreportedError(inode); // mount/errors-outlive-handles
    } else if (inode.isDeleted && inode.attributes.type !== "file") {
      // A removed directory or FIFO that is still open exists only here.
      inode.attributes = { ...inode.attributes, ...change, changed: now };
    } else if (this.#files.fileOf(inode)?.writes.defer(change) !== true) {
      await this.#cache.change(inode, (file) => this.#cluster.change("setattr", { file, ...change }));
    }
    return [attributesReply(this.#cache.stat(inode))];
  }

  readlink({ nodeId }: Request): Reply {
    return [Buffer.from(this.#cache.get(nodeId).attributes.target ?? "", "base64")];
  }

  getXattr({ nodeId, body }: Request): Reply | Promise<Reply> {
    const inode = this.#cache.get(nodeId);
    const name = xattrName(stringsAt(body, 8, 1)[0], "ENODATA");
    // The kernel asks for this one before every write.
    if (name === "security.capability" && inode.attributes.hasXattrs !== true) throw noData;
    return this.#xattrs(inode).then((values) => {
      const value = values.get(name);
      if (value === undefined) throw noData;
      return sizedReply(Buffer.from(value, "base64"), body.readUInt32LE(0));
    });
  }

  async listXattrs({ nodeId, body, uid }: Request): Promise<Reply> {
    const names = [...(await this.#xattrs(this.#cache.get(nodeId))).keys()];
    const visible = names.filter((name) => uid === 0 || !name.startsWith("trusted."));
    return sizedReply(Buffer.from(visible.map((name) => `${name}\0`).join("")), body.readUInt32LE(0));
  }

  setXattr({ nodeId, body }: Request): Promise<Reply> {
    const condition = xattrConditions[body.readUInt32LE(4)];
    if (condition === undefined) throw new SyscallError("EINVAL");
    const name = xattrName(stringsAt(body, 8, 1)[0], "EILSEQ");
    const value = body.toString("base64", body.length - body.readUInt32LE(0));
    return this.#changeXattr(nodeId, { name, value, ...condition });
  }

  removeXattr({ nodeId, body }: Request): Promise<Reply> {
    return this.#changeXattr(nodeId, { name: xattrName(stringsAt(body, 0, 1)[0], "ENODATA"), value: null });
  }

  /** Space cannot be reserved. The default mode extends the file with a hole, as `posix_fallocate` needs. */
  async fallocate(request: Request): Promise<Reply> {
    const handle = this.#files.handleOf(request);
    const { inode } = handle.file;
    const from = readU64(request.body, 8);
    const to = checkedSize(from + readU64(request.body, 16));
    const mode = request.body.readUInt32LE(24);
    const zeroes = (mode & (fallocateModes.punchHole | fallocateModes.zeroRange)) !== 0;
    if (!zeroes && mode !== 0) throw new SyscallError("EOPNOTSUPP");
    if (zeroes)
      await this.#changeData(inode, handle, (session, file) => session.change("punch-hole", { file, from, to }));
    else {
      await handle.file.drain();
      await this.#cache.refresh(inode);
    }
    if ((mode & fallocateModes.keepSize) === 0 && to > inode.current.size) {
      await this.#changeData(inode, handle, (session, file) =>
        session.change("setattr", { file, size: to, isGrowing: true }),
      );
    }
    return [];
  }

  /** SEEK_DATA and SEEK_HOLE */
  async seek(request: Request): Promise<Reply> {
    const { file } = usable(this.#files.handleOf(request));
    await file.drain();
    const { size } = file.inode.current;
    let at = readU64(request.body, 8);
    if (at >= size) throw new SyscallError("ENXIO");
    for (;;) {
      const query = { file: file.inode.ref, from: at, limit: RANGES_PER_REQUEST };
      const { ranges } = await this.#cluster.call("data-ranges", query);
      if (request.body.readUInt32LE(16) === SEEK_DATA) {
        if (ranges[0] === undefined) throw new SyscallError("ENXIO");
        return [numberReply(Math.max(at, ranges[0].from))];
      }
      for (const range of ranges) {
        if (range.from > at) return [numberReply(at)];
        at = range.to;
      }
      if (ranges.length < RANGES_PER_REQUEST) return [numberReply(at)];
    }
  }

  async #changeData(inode: Inode, handle: Handle | undefined, send: DataChange): Promise<void> {
    const fenced = async (file: InodeRef): Promise<Found> => {
      const session = await this.#cluster.session("setattr");
      if (handle !== undefined) usable(handle); // mount/fenced
      return await send(session, file);
    };
    const changed = this.#cache.change(inode, fenced, { changesData: true });
    await (this.#files.fileOf(inode)?.track(changed) ?? changed);
  }

  async #xattrs(inode: Inode): Promise<ReadonlyMap<string, string>> {
    if (!this.#cache.isFresh(inode)) await this.#cache.refresh(inode);
    if (inode.attributes.hasXattrs !== true) return new Map();
    const { xattrs: cached, attributes } = inode;
    if (cached?.of === attributes) return cached.values;
    const { xattrs } = await this.#cache.withRef(inode, (file) => this.#cluster.call("xattrs", { file }));
    const values = new Map(Object.entries(xattrs));
    // Only for open files, which ask before every write. That bounds the memory.
    inode.xattrs = inode.open === undefined ? undefined : { values, of: attributes };
    return values;
  }

  async #changeXattr(
    nodeId: number,
    change: Pick<InodeCalls["setxattr"]["request"], "name" | "value" | "only">,
  ): Promise<Reply> {
    await this.#cache.change(this.#cache.get(nodeId), (file) => this.#cluster.change("setxattr", { file, ...change }));
    return [];
  }
}
