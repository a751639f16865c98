/**
 * The client's side of a session, for the mount and for file handles: heartbeats, replay slots, and waiting for locks.
 * Leaves  retries and failover to the `InodeService`, which sends each attempt with the same slot and sequence number.
 *
 * client-session/one-request-per-slot. A slot has one request at a time, and its sequence numbers increase.
 * client-session/no-late-change. After a change has failed with an unknown outcome, it is cancelled before the next
 *     change is sent. So it takes effect before later changes, or never.
 * client-session/wait-without-slot. Waiting for a lock uses no slot, so waiters cannot block the holder's unlock.
 *
 * Example for client-session/no-late-change: a write times out on a stalled node, and the application releases its
 * lock. Without the cancellation the node could resume and write while another client holds the lock.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { LivenessSession } from "../../database/liveness.ts";
import type { Clock } from "../../ports/clock.ts";
import type { FileCallOptions } from "../files/file-service.ts";
import {
  type FileLock,
  type InodeCallName,
  type InodeCalls,
  type InodeRef,
  type InodeService,
  type InodeWrite,
  isFinalRejection,
  isSessionEnded,
  LOCK_WAIT_MS_MAX,
  SESSION_SLOTS,
  type Sequenced,
} from "../inodes/inode-service.ts";
import { sessionEnded } from "./replay-slot.ts";

export interface ClientSessionOptions {
  readonly service: InodeService;
  readonly bucket: string;
  /** Tells operators whose session this is, for example `host:/mnt/data`. At most 256 characters are kept. */
  readonly client: string;
  readonly clock: Clock;
}

/** The calls that change something, and so use a slot. */
export type ChangeName = {
  [Name in InodeCallName]: InodeCalls[Name]["request"] extends Sequenced ? Name : never;
}[Exclude<InodeCallName, "cancel">];

export type Unsequenced<Request> = Omit<Request, keyof Sequenced>;

export const CLIENT_NAME_MAX = 256;

/** Methods fail as those of `InodeService` do. */
export class ClientSession {
  readonly id: string;
  readonly #service: InodeService;
  readonly #bucket: string;
  readonly #liveness: LivenessSession;
  readonly #slotCount = new Semaphore(SESSION_SLOTS);
  /** A stack, so that a sequential client uses a single row. */
  readonly #freeSlots = Array.from({ length: SESSION_SLOTS }, (_, i) => SESSION_SLOTS - 1 - i);
  /** Changes with an unknown outcome that are not cancelled yet. */
  readonly #inDoubt = new Set<Sequenced>();
  readonly #ending = new AbortController();
  #sequence = 0;

  static async open(options: ClientSessionOptions): Promise<ClientSession> {
    const { service, bucket, client, clock } = options;
    const createdMs = clock.monotonicMs();
    const request = { bucket, client: client.slice(0, CLIENT_NAME_MAX).toWellFormed() };
    return new ClientSession(options, await service.call("open-session", request), createdMs);
  }

  private constructor(
    { service, bucket, clock }: ClientSessionOptions,
    { session, ttlMs, heartbeatMs }: InodeCalls["open-session"]["response"],
    createdMs: number,
  ) {
    this.id = session;
    this.#service = service;
    this.#bucket = bucket;
    const { signal } = this.#ending;
    const store = {
      heartbeat: async (_: string, beat: number): Promise<void> => {
        await service.call("heartbeat", { bucket, session, beat }, { signal }).catch((cause: unknown) => {
          if (isSessionEnded(cause) || !hasCode(cause, "SESSION_EXPIRED")) throw cause;
          throw new AlthingError("OUTCOME_UNKNOWN", "Cannot send the heartbeat: the node's session expired", { cause });
        });
      },
      end: () => service.call("end-session", { bucket, session }).then(() => true),
    };
    this.#liveness = new LivenessSession({ id: session, store, clock, createdMs, ttlMs, heartbeatMs });
  }

  /** Aborts when the client learns that the session has ended. Its locks and kept inodes are gone then. */
  get lost(): AbortSignal {
    return this.#liveness.lost;
  }

  /** True while the session cannot have expired. An operator may have ended it. */
  get isValid(): boolean {
    return this.#liveness.isValid;
  }

  /** Sends a heartbeat now, which aborts `lost` if the session has ended. Resolves with whether it was stored. */
  renew(): Promise<boolean> {
    return this.#liveness.renew();
  }

  change<Name extends ChangeName>(
    name: Name,
    request: Unsequenced<InodeCalls[Name]["request"]>,
    options: FileCallOptions = {},
  ): Promise<InodeCalls[Name]["response"]> {
    return this.#inSlot(options, (sequenced) =>
      // The two parts are the whole request
      this.#service.call(name, { ...request, ...sequenced } as InodeCalls[Name]["request"], options),
    );
  }

  write(
    request: Unsequenced<InodeWrite>,
    bytes: Uint8Array,
    options: FileCallOptions = {},
  ): ReturnType<InodeService["write"]> {
    return this.#inSlot(options, (sequenced) => this.#service.write({ ...request, ...sequenced }, bytes, options));
  }

  /**
   * Acquires or converts a lock, or returns a conflicting one. With `wait` it waits until it has the lock. The signal
   * ends only the waiting: after ABORTED the lock was not acquired.
   */
  async lock(
    file: InodeRef,
    lock: FileLock,
    { wait = false, signal }: FileCallOptions & { readonly wait?: boolean } = {},
  ): Promise<FileLock | undefined> {
    for (;;) {
      let { conflict } = await this.change("lock", { file, lock });
      if (conflict === undefined || !wait) return conflict;
      while (conflict !== undefined) {
        // client-session/wait-without-slot
        conflict = await this.#test(file, lock, LOCK_WAIT_MS_MAX, signal === undefined ? {} : { signal });
        if (signal?.aborted === true)
          throw new AlthingError("ABORTED", `Cannot lock ${file.path}: the signal was aborted`);
      }
    }
  }

  /** Returns a lock that conflicts with this one. */
  testLock(file: InodeRef, lock: FileLock, options: FileCallOptions = {}): Promise<FileLock | undefined> {
    return this.#test(file, lock, 0, options);
  }

  /** Releases the session's locks and kept inodes. If the cluster is unavailable, the session expires instead. */
  async end(): Promise<void> {
    this.#ending.abort();
    await this.#liveness.end();
  }

  async #test(file: InodeRef, lock: FileLock, waitMs: number, options: FileCallOptions): Promise<FileLock | undefined> {
    const request = { bucket: this.#bucket, session: this.id, file, lock, waitMs };
    return (await this.#whileOpen(() => this.#service.call("test-lock", request, options))).conflict;
  }

  #inSlot<R>(options: FileCallOptions, send: (sequenced: Sequenced) => Promise<R>): Promise<R> {
    return this.#slotCount.run(() =>
      this.#whileOpen(async () => {
        for (const earlier of this.#inDoubt) {
          await this.#service.call("cancel", earlier, options); // client-session/no-late-change
          this.#inDoubt.delete(earlier);
        }
        if (options.signal?.aborted === true)
          throw new AlthingError("ABORTED", "Cannot change the file: the signal was aborted; nothing was changed");
        const slot = this.#freeSlots.pop();
        assert(slot !== undefined, "client-session/one-request-per-slot: the semaphore counts the free slots");
        const sequenced = { bucket: this.#bucket, session: this.id, slot, sequence: ++this.#sequence };
        try {
          return await send(sequenced);
        } catch (error) {
          if (mayTakeEffect(error)) this.#inDoubt.add(sequenced);
          throw error;
        } finally {
          this.#freeSlots.push(slot);
        }
      }),
    );
  }

  async #whileOpen<R>(work: () => Promise<R>): Promise<R> {
    if (this.lost.aborted || this.#ending.signal.aborted) throw sessionEnded(this.id);
    try {
      return await work();
    } catch (error) {
      if (isSessionEnded(error) && !this.#ending.signal.aborted) this.#liveness.abandon();
      throw error;
    }
  }
}

const mayTakeEffect = (error: unknown): boolean =>
  !(error instanceof AlthingError) ||
  (!isFinalRejection(error) && (error.retry === "unsafe" || error.code === "CLOSED"));

/** One session at a time: the first is opened on demand, and another one after each loss. */
export class ClientSessions {
  readonly #options: ClientSessionOptions;
  #session: ClientSession | undefined;
  #opening: Promise<ClientSession> | undefined;
  #isClosed = false;

  constructor(options: ClientSessionOptions) {
    this.#options = options;
  }

  /** Fails as `open-session` does, and with CLOSED. */
  current(): Promise<ClientSession> {
    if (this.#isClosed) return Promise.reject(new AlthingError("CLOSED", "Cannot open a session: close() was called"));
    if (this.#session?.isValid === true) return Promise.resolve(this.#session);
    this.#opening ??= this.#renewOrOpen().finally(() => {
      this.#opening = undefined;
    });
    return this.#opening;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // A renewal ends with its session. An opening is awaited, because it leaves a session to end.
    if (this.#session?.lost.aborted !== false) await this.#opening?.catch(() => undefined);
    if (this.#session?.lost.aborted === false) await this.#session.end();
  }

  /** A process that was suspended learns here whether its session has expired, and not from its next change. */
  async #renewOrOpen(): Promise<ClientSession> {
    const last = this.#session;
    await last?.renew();
    if (last !== undefined && (!last.lost.aborted || this.#isClosed)) return last;
    this.#session = await ClientSession.open(this.#options);
    return this.#session;
  }
}
