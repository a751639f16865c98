/**
 * The messages of the FUSE protocol, version 7.31 (Linux 5.4), for little-endian machines.
 * Source  Linux, include/uapi/linux/fuse.h; fuse(4). Comments name the structures of that header.
 */
import { isUtf8 } from "node:buffer";
import { constants } from "node:fs";
import { NAME_BYTES_MAX } from "../../fs/inodes/inode-requests.ts";
import {
  type FileLock,
  type InodeAttributes,
  type InodeTime,
  type InodeType,
  TIME_SECONDS_MAX,
} from "../../fs/inodes/inode-service.ts";
import { SyscallError } from "./errno.ts";

export const opcodes = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  readlink: 5,
  symlink: 6,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  link: 13,
  open: 14,
  read: 15,
  write: 16,
  statfs: 17,
  release: 18,
  fsync: 20,
  setxattr: 21,
  getxattr: 22,
  listxattr: 23,
  removexattr: 24,
  flush: 25,
  init: 26,
  opendir: 27,
  releasedir: 29,
  fsyncdir: 30,
  getlk: 31,
  setlk: 32,
  setlkw: 33,
  create: 35,
  interrupt: 36,
  batchForget: 42,
  fallocate: 43,
  readdirplus: 44,
  rename2: 45,
  lseek: 46,
  syncfs: 50,
} as const;

export type Operation = keyof typeof opcodes;

export const ROOT_ID = 1;
/** The largest read or write that the kernel sends. */
export const TRANSFER_BYTES_MAX: number = 1024 * 1024;
export const IN_HEADER_BYTES = 40;

const PAGE_BYTES = 4096;
/** `st_blksize`, by which programs size their buffers. */
const PREFERRED_IO_BYTES = 128 * 1024;
const OFFSET_MAX = 2n ** 63n - 1n;

export const zeroed = (bytes: number): Buffer => Buffer.allocUnsafe(bytes).fill(0);

/** Inexact above 2^53, which is beyond every valid size and id. */
export const readU64 = (from: Buffer, at: number): number =>
  from.readUInt32LE(at) + from.readUInt32LE(at + 4) * 2 ** 32;

export function writeU64(to: Buffer, at: number, value: number): void {
  to.writeUInt32LE(value % 2 ** 32, at);
  to.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
}

/** The NUL-terminated strings of a request, from `at` on. */
export function stringsAt(body: Buffer, at: number, count: number): Buffer[] {
  const strings: Buffer[] = [];
  for (let from = at; strings.length < count;) {
    const end = body.indexOf(0, from);
    strings.push(body.subarray(from, end));
    from = end + 1;
  }
  return strings;
}

/** Names are object keys, and so UTF-8. Other bytes fail with `invalid`. */
export function decodeName(bytes: Buffer | undefined, invalid: "EILSEQ" | "ENOENT" | "ENODATA" = "EILSEQ"): string {
  if (bytes === undefined || !isUtf8(bytes)) throw new SyscallError(invalid);
  if (bytes.length > NAME_BYTES_MAX) throw new SyscallError("ENAMETOOLONG");
  return bytes.toString();
}

const typeBits: Readonly<Record<InodeType, number>> = {
  file: constants.S_IFREG,
  directory: constants.S_IFDIR,
  symlink: constants.S_IFLNK,
  fifo: constants.S_IFIFO,
  socket: constants.S_IFSOCK,
  "block-device": constants.S_IFBLK,
  "character-device": constants.S_IFCHR,
};

export function typeOfMode(mode: number): InodeType {
  const types = Object.keys(typeBits) as InodeType[];
  return types.find((type) => typeBits[type] === (mode & constants.S_IFMT)) ?? "file";
}

/** Attributes with the mount's defaults filled in, and how long the kernel may cache them. */
export interface Stat extends InodeAttributes {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly validMs: number;
}

/** fuse_attr */
function writeStat(to: Buffer, at: number, stat: Stat): void {
  to.writeBigUInt64LE(BigInt(stat.inode), at);
  writeU64(to, at + 8, stat.size);
  writeU64(to, at + 16, Math.ceil(stat.storedBytes / 512));
  for (const [i, [seconds, nanoseconds]] of [stat.accessed, stat.modified, stat.changed].entries()) {
    to.writeBigInt64LE(BigInt(seconds), at + 24 + 8 * i);
    to.writeUInt32LE(nanoseconds, at + 48 + 4 * i);
  }
  const words = [typeBits[stat.type] | stat.mode, stat.links, stat.uid, stat.gid, stat.device ?? 0, PREFERRED_IO_BYTES];
  for (const [i, word] of words.entries()) to.writeUInt32LE(word, at + 60 + 4 * i);
}

function writeDuration(to: Buffer, secondsAt: number, nanosecondsAt: number, ms: number): void {
  writeU64(to, secondsAt, Math.floor(ms / 1000));
  to.writeUInt32LE(Math.floor(ms % 1000) * 1e6, nanosecondsAt);
}

/** Seconds are clamped to what the cluster accepts, as local file systems do. */
export function readTime(from: Buffer, secondsAt: number, nanosecondsAt: number): InodeTime {
  const seconds = Number(from.readBigInt64LE(secondsAt));
  return [Math.max(-TIME_SECONDS_MAX, Math.min(TIME_SECONDS_MAX, seconds)), from.readUInt32LE(nanosecondsAt)];
}

/** fuse_attr_out */
export function attributesReply(stat: Stat): Buffer {
  const reply = zeroed(104);
  writeDuration(reply, 0, 8, stat.validMs);
  writeStat(reply, 16, stat);
  return reply;
}

export const ENTRY_BYTES = 128;

/** fuse_entry_out. `nameValidMs` is how long the kernel may cache the name. */
export function entryReply(id: number, stat: Stat, nameValidMs: number): Buffer {
  const reply = zeroed(ENTRY_BYTES);
  writeU64(reply, 0, id);
  writeDuration(reply, 16, 32, nameValidMs);
  writeDuration(reply, 24, 36, stat.validMs);
  writeStat(reply, 40, stat);
  return reply;
}

/** fuse_dirent. `next` is the offset of the following entry. */
export function directoryEntry(name: string, of: Pick<InodeAttributes, "inode" | "type">, next: number): Buffer {
  const nameBytes = Buffer.byteLength(name);
  const entry = zeroed((24 + nameBytes + 7) & ~7);
  entry.writeBigUInt64LE(BigInt(of.inode), 0);
  writeU64(entry, 8, next);
  entry.writeUInt32LE(nameBytes, 16);
  entry.writeUInt32LE(typeBits[of.type] >> 12, 20);
  entry.write(name, 24);
  return entry;
}

/** fuse_open_out */
export function openReply(handle: number, { keepsCache }: { readonly keepsCache: boolean }): Buffer {
  const reply = zeroed(16);
  writeU64(reply, 0, handle);
  reply.writeUInt32LE(keepsCache ? 2 : 0, 8);
  return reply;
}

/** fuse_write_out, fuse_getxattr_out and fuse_lseek_out */
export function numberReply(value: number): Buffer {
  const reply = zeroed(8);
  writeU64(reply, 0, value);
  return reply;
}

/** fuse_statfs_out */
export function statfsReply(of: Readonly<Record<"bytes" | "freeBytes" | "files" | "freeFiles", number>>): Buffer {
  const reply = zeroed(80);
  const [blocks = 0, free = 0] = [of.bytes, of.freeBytes].map((bytes) => Math.floor(bytes / PAGE_BYTES));
  for (const [i, count] of [blocks, free, free, of.files, of.freeFiles].entries()) writeU64(reply, 8 * i, count);
  for (const [i, word] of [PAGE_BYTES, NAME_BYTES_MAX, PAGE_BYTES].entries()) reply.writeUInt32LE(word, 40 + 4 * i);
  return reply;
}

const lockTypes = ["read", "write", "unlock"] as const;

/** fuse_lk_in. Offsets from 2^53 on count as one byte, so such ranges conflict with each other. */
export function readLock(body: Buffer): Omit<FileLock, "type"> & { readonly type: FileLock["type"] | "unlock" } {
  const offsetAt = (at: number): number => Math.min(readU64(body, at), Number.MAX_SAFE_INTEGER - 1);
  return {
    kind: (body.readUInt32LE(40) & 1) === 0 ? "posix" : "flock",
    type: lockTypes[body.readUInt32LE(32)] ?? "unlock",
    owner: readLockOwner(body, 8),
    from: offsetAt(16),
    ...(body.readBigUInt64LE(24) === OFFSET_MAX ? {} : { to: offsetAt(24) + 1 }),
    pid: body.readUInt32LE(36),
  };
}

export const readLockOwner = (body: Buffer, at: number): string => body.toString("hex", at, at + 8);

/** fuse_lk_out */
export function lockReply(conflict: FileLock | undefined): Buffer {
  const reply = zeroed(24);
  reply.writeUInt32LE(lockTypes.indexOf(conflict?.type ?? "unlock"), 16);
  if (conflict === undefined) return reply;
  writeU64(reply, 0, conflict.from);
  reply.writeBigUInt64LE(conflict.to === undefined ? OFFSET_MAX : BigInt(conflict.to - 1), 8);
  reply.writeUInt32LE(conflict.pid, 20);
  return reply;
}

const initFlags = {
  asyncRead: 1 << 0,
  posixLocks: 1 << 1,
  bigWrites: 1 << 5,
  flockLocks: 1 << 10,
  readdirplus: 1 << 13,
  asyncDirectIo: 1 << 15,
  parallelDirectoryOperations: 1 << 18,
  maxPages: 1 << 22,
  cacheSymlinks: 1 << 23,
  extended: 1 << 30,
};
/** In `flags2`, since version 7.47. The kernel honors it only if root has mounted. */
const HAS_SYNCFS = 1 << (44 - 32);

/** fuse_init_out. With `localLocks` the kernel grants locks itself. */
export function initReply(request: Buffer, { localLocks }: { readonly localLocks: boolean }): Buffer {
  const all = Object.values(initFlags).reduce((flags, flag) => flags | flag);
  const wanted = localLocks ? all & ~(initFlags.posixLocks | initFlags.flockLocks) : all;
  const reply = zeroed(64);
  reply.writeUInt32LE(7, 0);
  reply.writeUInt32LE(31, 4);
  reply.writeUInt32LE(request.readUInt32LE(8), 8); // max_readahead
  reply.writeUInt32LE(request.readUInt32LE(12) & wanted, 12);
  reply.writeUInt16LE(32, 16); // max_background
  reply.writeUInt16LE(24, 18); // congestion_threshold
  reply.writeUInt32LE(TRANSFER_BYTES_MAX, 20);
  reply.writeUInt32LE(1, 24); // time_gran, in nanoseconds
  reply.writeUInt16LE(TRANSFER_BYTES_MAX / PAGE_BYTES, 28);
  if ((request.readUInt32LE(12) & initFlags.extended) !== 0)
    reply.writeUInt32LE(request.readUInt32LE(16) & HAS_SYNCFS, 32);
  return reply;
}
