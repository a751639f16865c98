/**
 * Finds the owner of a data directory, or becomes it. All clients of one directory in this thread share the node that
 * any of them has started, and the last one closes it.
 *
 * shared-directory/one-owner. The node's own lock decides who owns the directory, and the kernel releases it when the
 *     owner dies. The next owner recovers the same log, so it has every acknowledged write. The owner file is a hint.
 *
 * Processes that find no owner first compete for a second lock, which is held from before the node starts until after
 * it has closed. So only one of them starts a thread, and the others know that they may wait, however long a recovery
 * takes. A node of `start()` or `althing node` does not take it.
 */
import { existsSync, mkdirSync, realpathSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { clock } from "../client/clock.ts";
import { type FileLock, lockFile } from "../host/lock-file.ts";
import { PRIVATE_MODE } from "../host/private-file.ts";
import { hasErrno, systemErrorText } from "../host/system-error.ts";
import { sleep } from "../ports/clock.ts";
import { Attachment } from "./attachment.ts";
import { type EmbeddedNode, ticketsByNode } from "./embedded-node.ts";
import type { OpenedNode } from "./node-handlers.ts";
import { NODE_LOCK, OWNER_FILE, readOwnerFile, type Ticket } from "../client/owner-file.ts";
import { buildOf } from "./socket-port.ts";

const OPEN_LOCK = ".open";
const POLL_MS = 25;
/** For a holder that is not known to be starting or closing. It covers a handover and its checkpoint. */
const FOREIGN_WAIT_MS = 10_000;
/** For one that is, but may also be suspended, or in another network namespace. */
const OPENER_WAIT_MS = 120_000;

export interface DirectoryOptions {
  readonly version: string;
  /** `listen`: the address of the previous owner. Undefined: there was none, or it is taken. */
  readonly start: (dir: string, listen: string | undefined) => Promise<EmbeddedNode>;
}

interface Ownership {
  readonly node: EmbeddedNode;
  readonly lock: FileLock;
}

const directories = new Map<string, SharedDirectory>();

export class SharedDirectory {
  readonly #dir: string;
  #users = 0;
  #ownership: Ownership | undefined;
  /** Only one client at a time starts or closes the node. */
  #lastChange: Promise<unknown> = Promise.resolve();

  /** Creates the directory if it is missing. The caller must call `leave`. Fails as `prepare` does. */
  static enter(path: string): SharedDirectory {
    const dir = prepare(path);
    const directory = directories.get(dir) ?? new SharedDirectory(dir);
    directories.set(dir, directory);
    directory.#users++;
    return directory;
  }

  private constructor(dir: string) {
    this.#dir = dir;
  }

  /** Undefined: another process or thread owns the directory. */
  get node(): EmbeddedNode | undefined {
    return this.#ownership?.node;
  }

  /** Fails as `start` does, with DATA_LOCKED if the holder does not let this process attach, and with the signal. */
  async attach(
    options: DirectoryOptions,
    previous: Ticket | undefined,
    signal: AbortSignal,
  ): Promise<readonly [Attachment, OpenedNode]> {
    const beganMs = clock.monotonicMs();
    let hasWarned = false;
    // The node of a directory that was deleted or moved may not have failed yet, and cannot write its checkpoint.
    const isStale = (): boolean => this.#ownership?.lock.isDisplaced() === true;
    if (isStale())
      await this.#inTurn(async () => (isStale() ? await this.#resign().catch(() => undefined) : undefined));
    for (let foreignSinceMs = beganMs; ; await sleep(clock, POLL_MS, signal)) {
      signal.throwIfAborted();
      const ticket = (this.node && ticketsByNode.get(this.node)) ?? readOwnerFile(this.#dir);
      const isSameBuild = ticket?.build === buildOf(options.version);
      const attached = ticket !== undefined && isSameBuild ? await Attachment.open(ticket) : undefined;
      if (attached !== undefined) return attached;
      signal.throwIfAborted();
      const locked = await this.#inTurn(() => this.#takeOver(options, previous?.address));
      const nowMs = clock.monotonicMs();
      if (locked?.isOpener !== false) foreignSinceMs = nowMs;
      const other = ticket !== undefined && !isSameBuild ? ticket : undefined;
      const waitMs = other === undefined ? OPENER_WAIT_MS : FOREIGN_WAIT_MS;
      if (!hasWarned && locked?.isOpener === true && other === undefined && nowMs - beganMs >= FOREIGN_WAIT_MS) {
        hasWarned = true;
        const why = "holds it and does not respond; it may be recovering, suspended or stopped in a debugger";
        process.emitWarning(`Waiting for ${this.#dir}: ${String(locked.error.details["owner"])} ${why}`, "Althing");
      }
      if (nowMs - foreignSinceMs < FOREIGN_WAIT_MS && nowMs - beganMs < waitMs) continue;
      if (locked !== undefined || nowMs - beganMs > 2 * OPENER_WAIT_MS) throw this.#notAttachable(locked?.error, other);
    }
  }

  async leave(): Promise<void> {
    this.#users--;
    await this.#inTurn(async () => {
      if (this.#users > 0) return;
      directories.delete(this.#dir);
      await this.#resign();
    });
  }

  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const changed = this.#lastChange.then(change);
    this.#lastChange = changed.catch(() => undefined);
    return changed;
  }

  /** shared-directory/one-owner. Undefined: this thread owns the directory. */
  async #takeOver({ start }: DirectoryOptions, address: string | undefined) {
    if (this.#ownership !== undefined) return undefined;
    let lock: FileLock | undefined;
    try {
      lock = lockFile(join(this.#dir, OPEN_LOCK));
      const nodeLock = join(this.#dir, NODE_LOCK);
      if (existsSync(nodeLock)) await lockFile(nodeLock).close(); // far cheaper than a start that fails
      // URLs that were handed out, such as presigned ones, stay valid on the same port.
      const node = await start(this.#dir, address).catch((error: unknown) => {
        if (address === undefined || !hasCode(error, "ADDRESS_IN_USE")) throw error;
        return start(this.#dir, undefined);
      });
      this.#ownership = { node, lock };
      node.failed.then((reason) => this.#replace(node, reason)).catch(() => undefined); // a failed node may not close
      return undefined;
    } catch (error) {
      await lock?.close();
      if (!hasCode(error, "DATA_LOCKED")) throw error;
      return { error, isOpener: lock === undefined };
    }
  }

  /** The next call starts another node, which recovers the directory or reports why it cannot. */
  #replace(node: EmbeddedNode, reason: unknown): Promise<void> {
    process.emitWarning(`The node in ${this.#dir} has failed, and is restarted: ${messageOf(reason)}`, "Althing");
    return this.#inTurn(async () => (this.node === node ? await this.#resign() : undefined));
  }

  async #resign(): Promise<void> {
    const ownership = this.#ownership;
    this.#ownership = undefined;
    try {
      await ownership?.node.close();
    } finally {
      await ownership?.lock.close();
    }
  }

  #notAttachable(cause: AlthingError | undefined, other: Ticket | undefined): AlthingError {
    const holder = cause === undefined ? "this process" : String(cause.details["owner"]);
    const why =
      other === undefined
        ? "does not let this process attach; stop it, or pass its endpoints to open()"
        : `runs another build of Althing or Node.js (${other.build}); restart it`;
    const message = `Cannot open ${this.#dir}: ${holder} holds it, and ${why}`;
    return new AlthingError("DATA_LOCKED", message, { details: { path: this.#dir, owner: holder }, cause });
  }
}

/** Returns the real path, so that two names of a directory share their node. Fails with DISK_FAILED, DATA_LOCKED. */
function prepare(path: string): string {
  try {
    // The directory has secrets. Tools that scan a project, such as Tailwind, follow this file too.
    if (mkdirSync(path, { recursive: true, mode: 0o700 }) !== undefined) writeFileSync(join(path, ".gitignore"), "*\n");
    // Root could read the directory, but its takeover would leave files that the directory's user cannot open.
    const owner = statSync(join(path, OWNER_FILE), { throwIfNoEntry: false });
    if (owner !== undefined && owner.uid !== (process.geteuid?.() ?? owner.uid))
      throw new AlthingError("DATA_LOCKED", `Cannot open ${path}: its node belongs to another user; run as that user`);
    createLockFile(join(path, OPEN_LOCK));
    return realpathSync(path);
  } catch (cause) {
    if (!hasErrno(cause)) throw cause;
    throw new AlthingError("DISK_FAILED", `Cannot use the data directory ${path}: ${systemErrorText(cause)}`, {
      cause,
    });
  }
}

/** Another user who can read the file could lock it. An existing one stays unopened (lock-file/single-descriptor). */
function createLockFile(path: string): void {
  try {
    writeFileSync(path, "", { flag: "wx", mode: PRIVATE_MODE });
  } catch (error) {
    if (!hasErrno(error) || error.code !== "EEXIST") throw error;
  }
}
