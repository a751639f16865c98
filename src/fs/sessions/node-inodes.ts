/**
 * The whole `InodeService` of a node: its inodes, with sessions, locks and permissions (design/files.md#the-mount).
 * Leaves  inodes to `inodes/`, the fence to `replay-slot.ts`, and the permission of each access to the caller.
 *
 * node-inodes/authorize-current-path. Permissions apply to the path that an inode has when the request is executed, not
 *     to the one in the request. A lock needs the permission to read, and a POSIX write lock also that to write.
 * node-inodes/only-writers-store. A write stores its bytes before the transaction that authorizes it only if the caller
 *     may write somewhere in the bucket.
 */
import { backoffMs } from "../../base/backoff.ts";
import { AlthingError, hasCode, isCoreError } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import type { FileCallOptions } from "../files/file-service.ts";
import {
  type FileLock,
  type InBucket,
  type InodeCallName,
  type InodeCalls,
  type InodeRef,
  type InodeService,
  isFinalRejection,
  isSessionEnded,
  type Sequenced,
} from "../inodes/inode-service.ts";
import type { ChangeGuard, InodeAction, InodeOptions, InodeStore, StoreCallName } from "../inodes/inode-store.ts";
import type { TransactionRows } from "../namespace/transaction-rows.ts";
import { acquireLock, type LockResult, releaseLock, testLock } from "./file-locks.ts";
import { type InodeCaller, sessionUserOf } from "./inode-caller.ts";
import { fence, ReplaySlot } from "./replay-slot.ts";
import { SessionTable, type SessionTableOptions } from "./session-table.ts";

export interface NodeInodesOptions extends Omit<SessionTableOptions, "releaseKept"> {
  readonly store: InodeStore;
}

type Request<Name extends InodeCallName> = InodeCalls[Name]["request"];
type Response<Name extends InodeCallName> = InodeCalls[Name]["response"];
type OwnCallName = Exclude<InodeCallName, StoreCallName>;
type Handlers = {
  readonly [Name in OwnCallName]: (
    request: Request<Name>,
    caller: InodeCaller,
    options: FileCallOptions,
  ) => Promise<Response<Name>>;
};

/** The application of an embedded node. No user can have this name. */
const APPLICATION: InodeCaller = { user: "(node)", address: "" };
const LOCK_POLLS = { initialDelayMs: 2, maxDelayMs: 200, factor: 1.5 } as const;
const LOCK_WAITERS_MAX = 1_000;

/** Its own methods have every permission. */
export class NodeInodes implements InodeService {
  readonly store: InodeStore;
  readonly sessions: SessionTable;
  readonly call: InodeService["call"];
  readonly write: InodeService["write"];
  readonly read: InodeService["read"];
  readonly #ports: NodeInodesOptions["ports"];
  #lockWaiters = 0;

  readonly #handlers: Handlers = {
    "open-session": ({ bucket, client }, { user, scope, address }) =>
      this.sessions.open({ bucket, client, user, address }, scope),
    heartbeat: async ({ beat, ...request }, caller) => {
      await this.sessions.heartbeat({ ...request, user: sessionUserOf(caller) }, beat);
      return {};
    },
    "end-session": async (request, caller) => {
      await this.sessions
        .snapshot((reader) => fence(reader, { ...request, user: sessionUserOf(caller) }))
        .catch((error: unknown) => {
          if (!isSessionEnded(error)) throw error;
        });
      await this.sessions.end(request.session);
      return {};
    },
    cancel: async (request, caller) => {
      await this.sessions.transaction((rows) => new ReplaySlot("cancel", request, sessionUserOf(caller)).cancel(rows));
      return {};
    },
    lock: (request, caller) => this.#lock(request, caller),
    // It needs no permission for the file, which may be deleted: a session releases only its own locks.
    unlock: (request, caller) => {
      const slot = new ReplaySlot<object>("unlock", request, sessionUserOf(caller));
      return this.#sequenced(slot, () =>
        this.#inSlot(slot, (rows) => releaseLock(rows, request, request.lock).then(() => ({}))),
      );
    },
    "test-lock": (request, caller, { signal }) => this.#testLock(request, caller, signal),
  };

  constructor(options: NodeInodesOptions) {
    const { store } = options;
    this.store = store;
    this.#ports = options.ports;
    this.sessions = new SessionTable({ ...options, releaseKept: (...kept) => store.releaseKept(...kept) });
    const own = this.as(APPLICATION);
    this.call = (name, request, callOptions) => own.call(name, request, callOptions);
    this.write = (request, bytes) => own.write(request, bytes);
    this.read = (request) => own.read(request);
  }

  /** The service as one caller sees it. */
  as(caller: InodeCaller): InodeService {
    return {
      call: (name, request, options = {}) => this.#measured(name, () => this.#call(name, request, caller, options)),
      write: (request, bytes) =>
        this.#measured("write", async () => {
          await caller.authorize?.({ action: "session", bucket: request.bucket, key: "" });
          const isDoubtful = (await caller.isWriter?.(request.bucket, request.file.path)) === false;
          return await this.#change("write", request, caller, (options) =>
            this.store.write(request, bytes, { ...options, isDoubtful }),
          );
        }),
      read: (request) =>
        this.#measured("read", () => asReader("read", request, caller, (options) => this.store.read(request, options))),
    };
  }

  async #call<Name extends InodeCallName>(
    name: Name,
    request: Request<Name>,
    caller: InodeCaller,
    options: FileCallOptions,
  ): Promise<Response<Name>> {
    if ("session" in request || name === "open-session")
      await caller.authorize?.({ action: "session", bucket: request.bucket, key: "" });
    // The compiler cannot narrow `Name`, so these casts restore that a request and a response belong to their name.
    if (Object.hasOwn(this.#handlers, name))
      return await this.#handlers[name as OwnCallName](request as never, caller, options);
    const send = (given: InodeOptions): Promise<object> =>
      this.store.call(name as StoreCallName, request as never, given);
    if ("slot" in request) return await this.#change(name, request, caller, send);
    return await asReader(name, request, caller, send);
  }

  /** Runs a change of the store inside the fence and the slot. */
  #change<R extends object>(
    name: string,
    request: Sequenced,
    caller: InodeCaller,
    send: (options: InodeOptions) => Promise<R>,
  ): Promise<R> {
    const slot = new ReplaySlot<R>(name, request, sessionUserOf(caller));
    const guard: ChangeGuard = {
      keys: () => slot.keys,
      run: async <Result>({ rows }: { rows: TransactionRows }, _: Sequenced, change: () => Promise<Result>) =>
        // The store's result is the response
        (await slot.run(rows, change as () => Promise<unknown> as () => Promise<R>)) as unknown as Result,
    };
    return this.#sequenced(slot, () => send({ ...optionsOf(name, request, caller), guard, user: caller.user }));
  }

  /** replay/final-rejection. Another attempt may have succeeded meanwhile, and then its response is the result. */
  async #sequenced<R extends object>(slot: ReplaySlot<R>, attempt: () => Promise<R>): Promise<R> {
    try {
      return await attempt();
    } catch (error) {
      if (!isCoreError(error) || !isFinalRejection(error)) throw error;
      const response = await this.sessions.transaction((rows) => slot.reject(rows, error));
      if (response === undefined) throw error;
      return response;
    }
  }

  #inSlot<R extends object>(slot: ReplaySlot<R>, change: (rows: TransactionRows) => Promise<R>): Promise<R> {
    return this.sessions.transaction((rows) => slot.run(rows, () => change(rows)));
  }

  async #lock(request: Request<"lock">, caller: InodeCaller): Promise<LockResult> {
    const slot = new ReplaySlot<LockResult>("lock", request, sessionUserOf(caller));
    const result = await this.#sequenced(slot, async () => {
      const file = await this.#lockable(request, request.lock, caller);
      return await this.#inSlot(slot, (rows) => acquireLock(rows, { ...request, file }, request.lock));
    });
    if (result.conflict !== undefined) {
      this.#ports.observer.observe({ type: "file-lock-conflict" });
      this.sessions.watch(); // the holder may be dead
    }
    return result;
  }

  /** Polls, because the holder may release the lock through any node. */
  async #testLock(
    request: Request<"test-lock">,
    caller: InodeCaller,
    signal: AbortSignal | undefined,
  ): Promise<LockResult> {
    const { clock } = this.#ports;
    const { lock, waitMs = 0 } = request;
    const deadlineMs = clock.monotonicMs() + waitMs;
    await this.#lockable(request, { ...lock, type: "read" }, caller);
    if (waitMs > 0 && this.#lockWaiters >= LOCK_WAITERS_MAX) {
      const why = `${LOCK_WAITERS_MAX} requests are already waiting on this node`;
      throw new AlthingError("GROUP_OVERLOADED", `Cannot wait for the lock: ${why}`);
    }
    this.#lockWaiters++;
    try {
      for (let poll = 1; ; poll++) {
        const result = await this.sessions.snapshot(async (reader) => {
          if (poll === 1) await fence(reader, { ...request, user: sessionUserOf(caller) });
          return await testLock(reader, request, lock);
        });
        const remainingMs = deadlineMs - clock.monotonicMs();
        if (result.conflict === undefined || remainingMs <= 0 || signal?.aborted === true) return result;
        await sleep(clock, Math.min(remainingMs, backoffMs(LOCK_POLLS, poll)), signal);
      }
    } finally {
      this.#lockWaiters--;
    }
  }

  /** node-inodes/authorize-current-path. Returns the file with its current path. Fails with ESTALE. */
  async #lockable(
    { bucket, file }: InBucket & { readonly file: InodeRef },
    { kind, type }: FileLock,
    { authorize }: InodeCaller,
  ): Promise<InodeRef> {
    const check: InodeOptions["authorize"] = async (key, _, isKept = false) => {
      const pinsOf = async (action: InodeAction) => (await authorize?.({ action, bucket, key, isKept })) ?? [];
      const pins = await pinsOf(key === "" || key.endsWith("/") ? "list" : "read");
      return kind === "posix" && type === "write" ? [...pins, ...(await pinsOf("write"))] : pins;
    };
    const { path } = await this.store.call("getattr", { bucket, file }, { authorize: authorize && check });
    return { path, inode: file.inode };
  }

  async #measured<R>(call: string, work: () => Promise<R>): Promise<R> {
    const { clock, observer } = this.#ports;
    const startMs = clock.monotonicMs();
    let outcome = "ok";
    try {
      return await work();
    } catch (error) {
      const isRejected =
        isFinalRejection(error) || hasCode(error, "ACCESS_DENIED") || hasCode(error, "REQUEST_INVALID");
      outcome = isRejected ? "rejected" : "failed";
      throw error;
    } finally {
      observer.observe({ type: "inode-call", call, outcome, tookMs: clock.monotonicMs() - startMs });
    }
  }
}

/** An inode that is not found has no path to authorize, so ESTALE needs some permission in the bucket. */
async function asReader<R>(
  name: string,
  request: InBucket,
  caller: InodeCaller,
  send: (options: InodeOptions) => Promise<R>,
): Promise<R> {
  try {
    return await send(optionsOf(name, request, caller));
  } catch (error) {
    if (isCoreError(error) && error.details["errno"] === "ESTALE")
      await caller.authorize?.({ action: "session", bucket: request.bucket, key: "" });
    throw error;
  }
}

/** node-inodes/authorize-current-path */
function optionsOf(name: string, { bucket }: InBucket, { authorize }: InodeCaller): InodeOptions {
  if (authorize === undefined) return {};
  return {
    authorize: (key, action, isKept = false, movedFrom) =>
      authorize({ action, bucket, key, isKept, movedFrom, isTree: name === "rename" && key.endsWith("/") }),
  };
}
