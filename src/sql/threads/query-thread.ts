/** The main thread's handle of one query thread: it routes the thread's messages, and knows which catalog it has. */
import { Deferred } from "../../base/deferred.ts";
import type { PooledThread } from "../../ports/thread-pool.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { replaying } from "../catalog/catalog-version.ts";
import type { QueryThreadOptions, ThreadHandle, ThreadMessage } from "../contract/query-threads.ts";
import type { FromThread, ToThread } from "./messages.ts";

/** Receives the messages of the thread while it has work. */
export interface ThreadUser {
  onMessage(message: Exclude<FromThread, { readonly type: "ready" }>): void;
  /** The thread has exited, or was ended because the node is closing (`cause` is then undefined). */
  onExit(cause: unknown, isOutOfMemory: boolean): void;
}

/** Cloning this many catalog objects takes a few milliseconds. */
const OBJECTS_PER_MESSAGE = 100;

export class QueryThread implements PooledThread {
  hasEnded = false;
  #user: ThreadUser | undefined;
  readonly #handle: ThreadHandle;
  readonly #ready = new Deferred<void>();
  #catalog: Catalog | undefined;

  /** `onLost`: the thread has exited unexpectedly. */
  constructor(start: QueryThreadOptions["start"], onLost: (thread: QueryThread, cause: unknown) => void) {
    this.#handle = start({
      message: (received) => {
        const message = received as FromThread; // from `query-worker.ts`
        if (message.type !== "ready") return this.#user?.onMessage(message);
        this.setUser(undefined);
        this.#ready.resolve();
      },
      exit: (cause, isOutOfMemory) => {
        const reason = cause ?? new Error("the thread has exited");
        const user = this.#onEnded(reason);
        onLost(this, reason);
        user?.onExit(reason, isOutOfMemory);
      },
    });
  }

  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  setUser(user: ThreadUser | undefined): void {
    this.#user = user;
    this.#handle.setBusy?.(user !== undefined);
  }

  send(message: ToThread): void {
    if (!this.hasEnded) this.#handle.send(message as ThreadMessage); // all messages are plain data
  }

  /** Sends the objects that the thread lacks. Versions are immutable, so identity is equality. */
  async useCatalog(catalog: Catalog, pause: (() => Promise<void>) | undefined): Promise<void> {
    if (this.#catalog === catalog) return;
    const known = this.#catalog;
    this.#catalog = undefined; // until all parts are sent
    const all = known === undefined ? [...catalog.objects()] : replaying(catalog.changesSince(known));
    for (let at = 0; at === 0 || at < all.length; at += OBJECTS_PER_MESSAGE) {
      if (at > 0) await pause?.();
      const changes = all.slice(at, at + OBJECTS_PER_MESSAGE);
      this.send({ type: "catalog", version: catalog.version, changes, isFirst: known === undefined && at === 0 });
    }
    this.#catalog = catalog;
  }

  end(): void {
    if (this.hasEnded) return;
    this.#handle.end();
    this.#onEnded(new Error("the thread did not start in time"))?.onExit(undefined, false);
  }

  /** Returns the user, which gets no further message. */
  #onEnded(cause: unknown): ThreadUser | undefined {
    const user = this.#user;
    this.hasEnded = true;
    this.#user = undefined;
    this.#ready.reject(cause); // no effect once the thread is ready
    return user;
  }
}
