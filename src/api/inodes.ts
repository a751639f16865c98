/** The calls of `fs/inodes/inode-service.ts`. Limits with an errno of their own are checked there. */

import * as v from "valibot";
import {
  ANCESTORS_MAX,
  type FileLock,
  type InodeCallName,
  type InodeCalls,
  type InodeRead,
  type InodeWrite,
  KEEP_MAX,
  LOCK_WAIT_MS_MAX,
  SESSION_SLOTS,
  TIME_SECONDS_MAX,
  WRITE_BYTES_MAX,
  WRITE_RANGES_MAX,
} from "../fs/inodes/inode-service.ts";
import { CLIENT_NAME_MAX } from "../fs/sessions/client-session.ts";
import { fields, flag, integer, matching, oneOf, optional, type Schema, textUpTo } from "./fields.ts";
import { serviceRoutes } from "./route.ts";

const upTo = (length: number): Schema<string> =>
  v.pipe(
    textUpTo(length),
    v.check((value) => value.isWellFormed(), "must be valid Unicode"),
  );

/** Above the limits of a path and a name, so that exceeding those gives ENAMETOOLONG. */
const path = upTo(16_384);
const offset = integer(0);
const uint32 = integer(0, 2 ** 32 - 1);
const inode = matching(/^(?:0|[1-9]\d{0,19})$/, "must be an inode number in decimal");
const base64: Schema<string> = v.pipe(
  upTo(128 * 1024),
  v.check((value) => value.length % 4 === 0 && /^[\d+/A-Za-z]*={0,2}$/.test(value), "must be base64"),
);
export const sessionId: Schema<string> = matching(/^[\da-f]{24}$/, "must be the id of a session");

const inBucket = { bucket: matching(/^[\w.-]{1,255}$/, "must be the name of a bucket") };
const inSession = { ...inBucket, session: sessionId };
const sequenced = { ...inSession, slot: integer(0, SESSION_SLOTS - 1), sequence: integer(0) };
const inodes = (max: number): Schema<readonly string[], unknown> =>
  v.pipe(v.array(inode, "must be a list of inodes"), v.maxLength(max, `has over ${max} inodes`));
const file = fields({ path, inode, ancestors: optional(inodes(ANCESTORS_MAX)) });
const entry = { parent: file, name: path };
const seconds = integer(-TIME_SECONDS_MAX, TIME_SECONDS_MAX);
const time = v.strictTuple([seconds, integer(0, 999_999_999)], "must be [seconds, nanoseconds]");
const attributes = {
  mode: optional(integer(0, 0o7777)),
  uid: optional(uint32),
  gid: optional(uint32),
  accessed: optional(time),
  modified: optional(time),
};
const keep = optional(inodes(KEEP_MAX));

const range = { kind: oneOf(["flock", "posix"]), owner: upTo(64), from: offset, to: optional(offset) };
const lockOf = <Lock extends Pick<FileLock, "from" | "to">>(schema: Schema<Lock, unknown>): Schema<Lock, unknown> =>
  v.pipe(
    schema,
    v.check(({ from, to }) => to === undefined || from < to, "must end after it begins"),
  );
const lock = lockOf<FileLock>(fields({ ...range, type: oneOf(["read", "write"]), pid: uint32 }));

/** Complete for every call: a new one does not compile without its fields. */
const requests: { readonly [Name in InodeCallName]: Schema<InodeCalls[Name]["request"], unknown> } = {
  resolve: fields({ ...inBucket, path }),
  lookup: fields({ ...inBucket, ...entry }),
  getattr: fields({ ...inBucket, file, forWriting: optional(flag) }),
  readdir: fields({ ...inBucket, directory: file, next: optional(path), limit: integer(1) }),
  xattrs: fields({ ...inBucket, file }),
  "data-ranges": fields({ ...inBucket, file, from: offset, limit: integer(1) }),
  statfs: fields({ ...inBucket, path }),
  create: fields({
    ...sequenced,
    ...entry,
    ...attributes,
    type: oneOf(["file", "directory", "symlink", "fifo", "socket", "block-device", "character-device"]),
    target: optional(base64),
    device: optional(integer(0)),
  }),
  setattr: fields({
    ...sequenced,
    ...attributes,
    file,
    size: optional(offset),
    isGrowing: optional(flag),
    isClosing: optional(flag),
  }),
  link: fields({ ...sequenced, ...entry, file }),
  unlink: fields({ ...sequenced, ...entry, keep }),
  rmdir: fields({ ...sequenced, ...entry }),
  rename: fields({
    ...sequenced,
    from: fields(entry),
    to: fields(entry),
    mode: optional(oneOf(["no-replace", "exchange"])),
    keep,
  }),
  release: fields({ ...sequenced, file }),
  setxattr: fields({
    ...sequenced,
    file,
    name: path,
    value: v.nullable(base64),
    only: optional(oneOf(["create", "replace"])),
  }),
  "punch-hole": fields({ ...sequenced, file, from: offset, to: offset }),
  "open-session": fields({ ...inBucket, client: upTo(CLIENT_NAME_MAX) }),
  heartbeat: fields({ ...inSession, beat: integer(1) }),
  "end-session": fields(inSession),
  cancel: fields(sequenced),
  lock: fields({ ...sequenced, file, lock }),
  unlock: fields({ ...sequenced, file, lock: lockOf<Omit<FileLock, "type" | "pid">>(fields(range)) }),
  "test-lock": fields({ ...inSession, file, lock, waitMs: optional(integer(0, LOCK_WAIT_MS_MAX)) }),
};

export const readRequest: Schema<InodeRead, unknown> = fields({ ...inBucket, file, from: offset, to: offset });

const writtenRange = fields({
  offset: v.union([offset, v.literal("end")], 'must be an integer of at least 0, or "end"'),
  byteCount: integer(0, WRITE_BYTES_MAX),
});

export const writeRequest: Schema<InodeWrite, unknown> = fields({
  ...sequenced,
  ...attributes,
  file,
  ranges: v.pipe(
    v.array(writtenRange, "must be a list of ranges"),
    v.maxLength(WRITE_RANGES_MAX, `has over ${WRITE_RANGES_MAX} ranges`),
  ),
});

export const inodeRoutes = serviceRoutes<"inodes", InodeCalls>(
  "inodes",
  requests,
  {
    setxattr: { carriesData: true },
    "test-lock": { isLongPoll: true },
  },
  () => "idempotent",
); // by its session, slot and sequence
