/**
 * The connection to the kernel: reads requests from /dev/fuse, writes replies, and sends cache invalidations.
 * Source  Linux, Documentation/filesystems/fuse.rst ("Interrupting filesystem operations", "Kernel - userspace
 *         interface").
 *
 * fuse/one-reply. Every request that expects a reply gets exactly one, even if its handler fails or its caller dies.
 * fuse/killable. A process that is killed during a request gets its reply immediately, even if the cluster is
 *     unavailable. The kernel would otherwise hold it until the reply. Other signals interrupt only the wait for a
 *     lock, because programs do not expect EINTR from a file system.
 * fuse/never-blocks. The event loop never waits for the kernel, which may be waiting for a reply. Invalidations that
 *     take kernel locks run on the thread pool.
 */
import { closeSync, read, readFileSync, write, writevSync } from "node:fs";
import { constants } from "node:os";
import { Deferred } from "../../base/deferred.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { hasErrno } from "../../host/system-error.ts";
import { type ErrnoName, errnoOf } from "./errno.ts";
import { IN_HEADER_BYTES, opcodes, ROOT_ID, readU64, TRANSFER_BYTES_MAX, writeU64, zeroed } from "./protocol.ts";

export interface Request {
  readonly opcode: number;
  readonly nodeId: number;
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
  /** The body of a write is valid only until the handler returns, or first awaits. */
  readonly body: Buffer;
  /** Set by a handler that can be interrupted. */
  onInterrupt?: () => void;
  /** Set by a handler whose reply hands something to the kernel. Runs if the kernel does not get the reply. */
  undo?: () => void;
}

/** The parts of a reply's body. */
export type Reply = readonly Uint8Array[];

export interface RequestHandler {
  /** Undefined: the request has no reply. */
  handle(request: Request): Reply | Promise<Reply> | undefined;
  onError(request: Request, error: unknown): void;
}

/** What the caches need from the kernel. */
export interface KernelCache {
  invalidateAttributes(nodeId: number): void;
  invalidateData(nodeId: number): Promise<void>;
  invalidateName(parentId: number, name: string): Promise<void>;
}

const notifications = { invalidateInode: 2, invalidateEntry: 3, retrieve: 5 };
const NOTIFY_REPLY = 41;
/** Node.js splits a longer list into several writes, and the kernel needs a reply in one. */
const IOV_MAX = 1024;
const KILL_POLL_MS = 200;
/** The thread pool has at least four threads, and one of them reads requests. */
const NOTIFYING_THREADS = 2;

export class Channel implements KernelCache {
  readonly #fd: number;
  readonly #wake: () => void;
  readonly #buffer = Buffer.allocUnsafeSlow(TRANSFER_BYTES_MAX + 4096);
  readonly #pending = new Map<number, { readonly request: Request; readonly replied: Promise<void> }>();
  readonly #notifying = new Semaphore(NOTIFYING_THREADS);
  #state: "open" | "closing" | "closed" = "open";

  /** Takes ownership of `fd`, a mounted /dev/fuse. `wake` makes the kernel send a request, and does not wait. */
  constructor(fd: number, wake: () => void) {
    this.#fd = fd;
    this.#wake = wake;
  }

  /** Resolves when the file system has been unmounted, or after `close`. */
  serve(handler: RequestHandler): Promise<void> {
    const ended = new Deferred<void>();
    // A process cannot exit while its thread pool is in a read, or waits for the reply to the request of `wake`.
    const close = (): void => {
      this.close();
      closeSync(this.#fd);
    };
    const onRead = (error: NodeJS.ErrnoException | null, length: number): void => {
      const isTransient = error === null || ["EINTR", "EAGAIN", "ENOENT"].includes(error.code ?? "");
      if (this.#state === "open" && isTransient) {
        if (error === null) this.#dispatch(handler, length);
        return next();
      }
      this.#state = "closed";
      process.off("exit", close);
      for (const { request } of this.#pending.values()) request.onInterrupt?.();
      closeSync(this.#fd);
      if (isTransient || error.code === "ENODEV") ended.resolve();
      else ended.reject(error);
    };
    const next = (): void => read(this.#fd, this.#buffer, 0, this.#buffer.length, null, onRead);
    process.on("exit", close);
    next();
    return ended.promise;
  }

  /** Ends the connection. Programs that still use the file system get ENOTCONN. */
  close(): void {
    if (this.#state !== "open") return;
    this.#state = "closing";
    // A read cannot be canceled. The kernel responds to this notification with a message, which ends the read.
    const body = zeroed(32);
    writeU64(body, 8, ROOT_ID);
    this.#send(0, notifications.retrieve, [body]);
    this.#wake(); // recent kernels reject that notification for a directory
  }

  invalidateAttributes(nodeId: number): void {
    const body = zeroed(24);
    writeU64(body, 0, nodeId);
    body.writeBigInt64LE(-1n, 8); // no pages, so it takes no lock
    this.#send(0, notifications.invalidateInode, [body]);
  }

  /**
   * Waits for pending reads first. The kernel would wait for their pages uninterruptibly, and a mount process that is
   * killed meanwhile could neither reply nor exit.
   */
  async invalidateData(nodeId: number): Promise<void> {
    for (const { request, replied } of [...this.#pending.values()]) {
      if (request.nodeId === nodeId && request.opcode === opcodes.read) await replied;
    }
    const body = zeroed(24);
    writeU64(body, 0, nodeId);
    await this.#notify(notifications.invalidateInode, body);
  }

  invalidateName(parentId: number, name: string): Promise<void> {
    const body = zeroed(16 + Buffer.byteLength(name) + 1);
    writeU64(body, 0, parentId);
    body.writeUInt32LE(body.write(name, 16), 8);
    return this.#notify(notifications.invalidateEntry, body);
  }

  #dispatch(handler: RequestHandler, length: number): void {
    const message = this.#buffer;
    const opcode = message.readUInt32LE(4);
    if (opcode === NOTIFY_REPLY) return;
    if (opcode === opcodes.interrupt) return this.#interrupt(readU64(message, IN_HEADER_BYTES));
    const unique = readU64(message, 8);
    const body = message.subarray(IN_HEADER_BYTES, length);
    const request: Request = {
      opcode,
      nodeId: readU64(message, 16),
      uid: message.readUInt32LE(24),
      gid: message.readUInt32LE(28),
      pid: message.readUInt32LE(32),
      body: opcode === opcodes.write ? body : Buffer.from(body),
    };
    const succeed = (reply: Reply): void => {
      if (!this.#send(unique, 0, reply)) request.undo?.();
    };
    const fail = (error: unknown): void => {
      handler.onError(request, error);
      this.#fail(unique, errnoOf(error));
    };
    try {
      const reply = handler.handle(request);
      if (reply instanceof Promise) {
        const replied = reply.then(succeed, fail).then(() => void this.#pending.delete(unique));
        this.#pending.set(unique, { request, replied });
      } else if (reply !== undefined) succeed(reply);
    } catch (error) {
      fail(error);
    }
  }

  /** fuse/killable. The kernel reports only the first signal, so a later SIGKILL is found by polling. */
  #interrupt(unique: number): void {
    const request = this.#pending.get(unique)?.request;
    if (request === undefined) return;
    request.onInterrupt?.();
    const poll = setInterval(() => {
      if (this.#pending.has(unique) && !isBeingKilled(request.pid)) return;
      clearInterval(poll);
      // fuse/one-reply: the kernel rejects the handler's later reply, which is then undone.
      if (this.#pending.has(unique)) this.#fail(unique, "EINTR");
    }, KILL_POLL_MS).unref();
  }

  #fail(unique: number, errno: ErrnoName): void {
    this.#send(unique, -constants.errno[errno], []);
  }

  /** False: the kernel no longer knows the request, the inode or the connection. */
  #send(unique: number, code: number, parts: Reply): boolean {
    if (this.#state === "closed") return false;
    try {
      writevSync(this.#fd, [
        headerOf(unique, code, parts),
        ...(parts.length < IOV_MAX ? parts : [Buffer.concat(parts)]),
      ]);
      return true;
    } catch (error) {
      if (hasErrno(error)) return false;
      throw error;
    }
  }

  /** fuse/never-blocks. An error means that the kernel has nothing cached. */
  #notify(code: number, body: Buffer): Promise<void> {
    const message = Buffer.concat([headerOf(0, code, [body]), body]);
    return this.#notifying.run(
      () =>
        new Promise((resolve) => {
          if (this.#state === "open") write(this.#fd, message, () => resolve());
          else resolve();
        }),
    );
  }
}

/** fuse_out_header */
function headerOf(unique: number, code: number, parts: Reply): Buffer {
  const header = Buffer.allocUnsafe(16);
  header.writeUInt32LE(parts.reduce((bytes, part) => bytes + part.length, header.length));
  header.writeInt32LE(code, 4);
  writeU64(header, 8, unique);
  return header;
}

/** The kernel turns every fatal signal into a pending SIGKILL for each thread (proc(5), `SigPnd`). */
function isBeingKilled(threadId: number): boolean {
  try {
    const [, mask = "0"] = /^SigPnd:\s*(\w+)/m.exec(readFileSync(`/proc/${threadId}/status`, "latin1")) ?? [];
    return (BigInt(`0x${mask}`) & (1n << BigInt(constants.signals.SIGKILL - 1))) !== 0n;
  } catch {
    return false; // the caller is in another PID namespace
  }
}
