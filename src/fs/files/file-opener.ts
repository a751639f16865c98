/**
 * `open` and `truncate` of the file API, and the sessions that their changes need.
 *
 * file-opener/session-on-demand. A bucket has a session only during a change, and for `IDLE_MS` after it. Handles hold
 *     no locks, so they outlive sessions, and a handle that only reads costs the cluster nothing.
 */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { type WaitOptions, waitOptionNames } from "../../ports/deadline.ts";
import {
  type EntryRef,
  type Errno,
  errnoError,
  type Found,
  type InodeRef,
  type InodeService,
  refOf,
} from "../inodes/inode-service.ts";
import { type ClientSession, ClientSessions } from "../sessions/client-session.ts";
import {
  checkOffset,
  type FileHandle,
  type HandleAccess,
  type HandleParts,
  InodeHandle,
  invalid,
  type Within,
} from "./file-handle.ts";
import { fileName } from "./file-path.ts";
import type { FileCallOptions } from "./file-service.ts";

const openFlags = ["r", "r+", "w", "wx", "w+", "wx+", "a", "ax", "a+", "ax+"] as const;

/**
 * As in `node:fs`. `r` reads. `w` writes, and creates or empties the file. `a` appends, and creates the file. `+` adds
 * the other of reading and writing. `x` fails if the file exists.
 */
export type OpenFlags = (typeof openFlags)[number];

export interface HandlePorts {
  readonly service: InodeService;
  /** Its timers should not keep the process alive. */
  readonly clock: Clock;
  /** As in `ClientSessionOptions`. */
  readonly client: string;
}

interface BucketSessions {
  readonly sessions: ClientSessions;
  changes: number;
  idle: Timer | undefined;
}

const IDLE_MS = 10_000;
/** Another client can create or remove the file between the two requests of an `open`. */
const OPEN_ATTEMPTS = 5;
const FOLDER_MODE = 0o755;

export class FileOpener {
  readonly #ports: HandlePorts | undefined;
  readonly #within: Within;
  readonly #buckets = new Map<string, BucketSessions>();
  #idleMs = IDLE_MS;

  constructor(ports: HandlePorts | undefined, within: Within) {
    this.#ports = ports;
    this.#within = within;
  }

  async open(path: string, flags: OpenFlags, mode: number, options: WaitOptions): Promise<FileHandle> {
    const action = `open ${path}`;
    checkKnownOptions(action, options, waitOptionNames);
    if (!openFlags.includes(flags)) throw invalid(action, `the flags must be one of ${openFlags.join(", ")}`);
    if (!Number.isInteger(mode) || mode < 0 || mode > 0o7777)
      throw invalid(action, "the mode must be an integer from 0 to 0o7777");
    const { parts, key } = this.#locate("open", path);
    const { file, changed } = await this.#within(action, options, async (call) => {
      for (let attempt = 1; ; attempt++) {
        try {
          return await openInode(parts, key, { flags, mode }, call);
        } catch (error) {
          const isRace = hasErrno(error, "ESTALE") || (hasErrno(error, "EEXIST") && !flags.includes("x"));
          if (!isRace || attempt === OPEN_ATTEMPTS) throw error;
        }
      }
    });
    const handle = new InodeHandle(parts, file, accessOf(flags));
    if (changed !== undefined) handle.noteChange(changed);
    return handle;
  }

  async truncate(path: string, size: number, options: WaitOptions): Promise<void> {
    const action = `truncate ${path}`;
    checkKnownOptions(action, options, waitOptionNames);
    checkOffset(action, "size", size);
    const { parts, key } = this.#locate("truncate", path);
    await this.#within(action, options, async (call) => {
      const file = regularFile(await parts.service.call("resolve", { bucket: parts.bucket, path: key }, call));
      await parts.inSession((session) => session.change("setattr", { file, size }, call));
    });
  }

  /** Ends each session as soon as it has no running change. */
  close(): void {
    this.#idleMs = 0;
    for (const [bucket, held] of this.#buckets) if (held.changes === 0) this.#end(bucket, held);
    this.#ports?.service.close?.();
  }

  #locate(verb: string, path: string): { readonly parts: HandleParts; readonly key: string } {
    const ports = this.#ports;
    const { bucket, key } = fileName(verb, path);
    if (ports === undefined) throw invalid(`${verb} ${path}`, "this connection has no file handles");
    if (!path.isWellFormed()) throw invalid(`${verb} ${path}`, "the path is not Unicode");
    if (key.endsWith("/")) throw errnoError("EISDIR", `Cannot ${verb} ${path}: it is a folder`);
    const inSession: HandleParts["inSession"] = (work) => this.#inSession(ports, bucket, work);
    return { parts: { service: ports.service, bucket, within: this.#within, inSession }, key };
  }

  /** file-opener/session-on-demand */
  async #inSession<T>(ports: HandlePorts, bucket: string, work: (session: ClientSession) => Promise<T>): Promise<T> {
    const held = this.#buckets.get(bucket) ?? {
      sessions: new ClientSessions({ ...ports, bucket }),
      changes: 0,
      idle: undefined,
    };
    this.#buckets.set(bucket, held);
    held.idle?.cancel();
    held.changes++;
    try {
      return await work(await held.sessions.current());
    } finally {
      if (--held.changes === 0) held.idle = ports.clock.timer(this.#idleMs, () => this.#end(bucket, held));
    }
  }

  #end(bucket: string, held: BucketSessions): void {
    held.idle?.cancel();
    this.#buckets.delete(bucket);
    void held.sessions.close();
  }
}

const accessOf = (flags: OpenFlags): HandleAccess => ({
  reads: flags === "r" || flags.endsWith("+"),
  writes: flags === "r" ? "nowhere" : flags.startsWith("a") ? "at-end" : "anywhere",
});

async function openInode(
  parts: HandleParts,
  path: string,
  { flags, mode }: { readonly flags: OpenFlags; readonly mode: number },
  call: FileCallOptions,
): Promise<{ readonly file: InodeRef; readonly changed?: Found }> {
  const { service, bucket, inSession } = parts;
  if (flags.startsWith("r")) return { file: regularFile(await service.call("resolve", { bucket, path }, call)) };
  const found = flags.includes("x") ? undefined : await find(parts, path, call);
  if (found === undefined) {
    const entry = await entryAt(parts, path, call);
    const changed = await inSession((session) => session.change("create", { ...entry, type: "file", mode }, call));
    return { file: refOf(changed, entry.parent), changed };
  }
  const file = regularFile(found);
  if (!flags.startsWith("w")) return { file };
  return { file, changed: await inSession((session) => session.change("setattr", { file, size: 0 }, call)) };
}

/** Creates the missing folders above the path, as `Files.write` does. */
async function entryAt(parts: HandleParts, path: string, call: FileCallOptions): Promise<EntryRef> {
  const slash = path.lastIndexOf("/");
  const [folder, name] = [path.slice(0, Math.max(0, slash)), path.slice(slash + 1)];
  if (slash === 0 || name === "") throw errnoError("EINVAL", `Cannot create ${path}: it has an empty name`);
  const resolve = (): Promise<Found> => parts.service.call("resolve", { bucket: parts.bucket, path: folder }, call);
  const found = folder === "" ? await resolve() : await find(parts, folder, call);
  if (found !== undefined) return { parent: refOf(found), name };
  const request = { ...(await entryAt(parts, folder, call)), type: "directory", mode: FOLDER_MODE } as const;
  const created = await parts
    .inSession((session) => session.change("create", request, call))
    .catch((error: unknown) => {
      if (!hasErrno(error, "EEXIST")) throw error;
      return resolve();
    });
  return { parent: refOf(created, request.parent), name };
}

function find({ service, bucket }: HandleParts, path: string, call: FileCallOptions): Promise<Found | undefined> {
  return service.call("resolve", { bucket, path }, call).catch((error: unknown) => {
    if (!hasErrno(error, "ENOENT")) throw error;
    return undefined;
  });
}

function regularFile(found: Found): InodeRef {
  const { type } = found.attributes;
  if (type === "file") return refOf(found);
  throw errnoError(type === "directory" ? "EISDIR" : "EINVAL", `Cannot open ${found.path}: it is a ${type}`);
}

const hasErrno = (error: unknown, errno: Errno): boolean =>
  error instanceof AlthingError && error.details["errno"] === errno;
