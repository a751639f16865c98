/**
 * The directory on one node: reads come from this node's replica of the meta group, updates go through its log.
 * Owns    the errors of an update, and the listeners on this node.
 * Leaves  the effect of an update to `directory-state.ts`, and the order of updates to the group.
 */
import { assert, unreachable } from "../base/assert.ts";
import { AlthingError } from "../base/errors.ts";
import type { CallOptions } from "../group/handle.ts";
import type { RejectReason } from "../group/outcome.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "./directory.ts";
import type { CoordinationHandle } from "./replicated-store.ts";
import { encodeDirectoryUpdate } from "./store/command.ts";
import { validateUpdate } from "./store/directory-state.ts";
import type { Store } from "./store/store.ts";

export class ReplicatedDirectory implements Directory {
  readonly #handle: Pick<CoordinationHandle, "propose" | "whenReadable" | "mayReadNow" | "members">;
  readonly #store: Pick<Store, "directory" | "damage" | "listen">;
  readonly #listeners = new Set<() => void>();
  readonly #stopListening: () => void;

  /** `store` is the state machine that `handle` replicates. */
  constructor(
    handle: Pick<CoordinationHandle, "propose" | "whenReadable" | "mayReadNow" | "members">,
    store: Pick<Store, "directory" | "damage" | "listen">,
  ) {
    this.#handle = handle;
    this.#store = store;
    const notify = (): void => {
      for (const listener of this.#listeners) listener();
    };
    this.#stopListening = store.listen({ published: () => undefined, replaced: notify, directoryChanged: notify });
  }

  close(): void {
    this.#stopListening();
  }

  get version(): number {
    return this.#store.directory.version;
  }

  get(name: string): DirectoryEntry | undefined {
    return this.#store.directory.get(name);
  }

  list(prefix: string): readonly DirectoryEntry[] {
    return this.#store.directory.list(prefix);
  }

  onChange(listener: () => void): () => void {
    const own = (): void => listener(); // a function that was added twice can be removed once
    this.#listeners.add(own);
    return () => void this.#listeners.delete(own);
  }

  async update(update: DirectoryUpdate, options?: CallOptions): Promise<boolean> {
    const fault = validateUpdate(update);
    if (fault !== undefined) {
      throw new AlthingError(fault.isTooLarge ? "REQUEST_TOO_LARGE" : "REQUEST_INVALID", cannot(fault.reason));
    }
    if (this.#store.damage !== undefined) throw this.#store.damage;
    const outcome = await this.#handle.propose(encodeDirectoryUpdate(update), {
      ...options,
      urgent: true, // entries are small, and tablets are moved away from a full disk
    });
    switch (outcome.type) {
      case "rejected":
        throw new AlthingError(rejections[outcome.reason], cannot(`nothing was changed (${outcome.reason})`));
      case "unknown":
        throw new AlthingError("OUTCOME_UNKNOWN", cannot(`it may or may not have changed (${outcome.reason})`));
      case "committed":
        break;
    }
    const { result } = outcome;
    if (result.type === "error" && result.error === "CORRUPT") {
      // The other replicas have applied the update. This one cannot know the result.
      throw new AlthingError("OUTCOME_UNKNOWN", cannot("this node's copy of the state is damaged"));
    }
    assert(result.type === "directory", "a valid update has a result of its own type", { result });
    switch (result.outcome) {
      case "changed":
        return true;
      case "unexpected":
        return false;
      case "full":
        throw new AlthingError("GROUP_OVERLOADED", cannot("it is full"));
      default:
        return unreachable(result.outcome);
    }
  }

  refresh(options?: CallOptions): Promise<void> {
    // No other node can have changed it. In a cluster, `mayReadNow` may rely on a clock.
    const isCurrent = this.#handle.members.length === 1 && this.#handle.mayReadNow();
    if (isCurrent && this.#store.damage === undefined && options?.signal?.aborted !== true) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#handle.whenReadable(
        "linearizable",
        (error) => {
          const failure = error ?? this.#store.damage;
          if (failure === undefined) resolve();
          else reject(failure);
        },
        options,
      );
    });
  }
}

const rejections = {
  "no-leader": "GROUP_NO_LEADER",
  overloaded: "GROUP_OVERLOADED",
  "too-large": "REQUEST_TOO_LARGE",
  "disk-full": "DISK_FULL",
  closed: "CLOSED",
} as const satisfies Record<RejectReason, string>;

const cannot = (reason: string): string => `Cannot change the directory: ${reason}`;
