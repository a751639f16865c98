/**
 * Handles damage that a running node finds in its copy of the store (design/storage.md#damage): the node reports it,
 * writes a marker file into its directory, and stops. The next startup moves the marked engine to `retained/`, and gets
 * a new copy from the other nodes. A node without peers fails to start and changes nothing.
 *
 * store-damage/never-read-again. An engine that was found damaged is never read again. The marker is durable before the
 *     node stops itself, and is removed only after the engine was moved. If the marker cannot be written, only the
 *     check at the next open remains.
 */

import { fromUtf8, utf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import type { Disk } from "../ports/disk.ts";
import type { Ports } from "../ports/ports.ts";
import { readSmallFile, replaceFile } from "./small-files.ts";

/** In the group's directory, next to the engine's. It has two lines: `alone` or `copies`, and the reason. */
const MARKER = "damaged";
const MARKER_BYTES_MAX = 4_096;
const REASON_LENGTH_MAX = 1_000;
/** The timeout for notifying the cluster. Without a leader that could take forever. */
const NOTIFY_MS = 1_000;

/** A source of damage reports: the store of the meta group, or the engine of all tablets. */
export interface DamageSource {
  readonly damage: AlthingError | undefined;
  /** Calls `listener` when damage is found. Returns a function that unsubscribes. */
  onDamage(listener: (error: AlthingError) => void): () => void;
}

export interface DamageHandlerOptions {
  readonly store: DamageSource;
  /** The group's directory, where the marker is written. */
  readonly directory: string;
  /** The cluster has no other copy. */
  readonly isAlone: () => boolean;
  /** Notifies the cluster. Resolves even if that fails. */
  readonly notify: () => Promise<void>;
  /** Stops the node. */
  readonly fail: (error: AlthingError) => void;
}

export class DamageHandler {
  readonly #ports: Pick<Ports, "clock" | "disk" | "observer">;
  readonly #options: DamageHandlerOptions;
  readonly #stopListening: () => void;
  /** Set once damage was reported. */
  #marking: Promise<void> | undefined;
  readonly #closing = new Deferred<void>();
  #isClosed = false;

  constructor(ports: Pick<Ports, "clock" | "disk" | "observer">, options: DamageHandlerOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#stopListening = options.store.onDamage((error) => this.#damaged(error));
  }

  /** store-damage/never-read-again: waits for the marker, regardless of why the node stops. */
  async close(): Promise<void> {
    this.#stopListening();
    this.#isClosed = true;
    this.#closing.resolve();
    const { damage } = this.#options.store;
    if (damage !== undefined) this.#damaged(damage); // it may have been found in this event-loop iteration
    await this.#marking;
  }

  #damaged(error: AlthingError): void {
    if (this.#marking !== undefined) return;
    const { what, key } = error.details;
    const isAlone = this.#options.isAlone();
    this.#ports.observer.observe({ type: "store-damaged", level: "error", why: error.message, what, key });
    this.#marking = this.#mark(error.message, isAlone);
    void this.#end(error, isAlone, this.#marking);
  }

  async #mark(why: string, isAlone: boolean): Promise<void> {
    const text = `${isAlone ? "alone" : "copies"}\n${why.slice(0, REASON_LENGTH_MAX)}\n`;
    try {
      await replaceFile(this.#ports.disk, `${this.#options.directory}/${MARKER}`, utf8(text));
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      this.#ports.observer.observe({ type: "damage-mark-failed", level: "error", why: error.message });
    }
  }

  async #end(damage: AlthingError, isAlone: boolean, marking: Promise<void>): Promise<void> {
    const { notify, fail } = this.#options;
    const timeout = new Deferred<void>();
    const timer = this.#ports.clock.timer(NOTIFY_MS, () => timeout.resolve());
    if (!isAlone) await Promise.race([notify(), timeout.promise, this.#closing.promise]);
    timer.cancel();
    await marking;
    if (this.#isClosed) return; // the node is stopping already
    const next = isAlone ? NO_OTHER_COPY : "after a restart, the node fetches a copy of the store from its peers";
    fail(corrupt(`Cannot continue: the store is damaged (${damage.message}); ${next}`, damage));
  }
}

const NO_OTHER_COPY = "there is no other copy of the store: restore from a backup";

/** The error with which a node without peers fails to open a damaged store. */
export function noOtherCopy(damage: AlthingError): AlthingError {
  return corrupt(`${damage.message}; ${NO_OTHER_COPY}`, damage);
}

const corrupt = (text: string, cause: AlthingError): AlthingError =>
  new AlthingError("DATA_CORRUPT", text, { details: cause.details, cause });

export interface DamageMarker {
  /** Why the engine next to the marker must no longer be used. */
  readonly damage: AlthingError;
  /** The node was the only voter when the damage was found. */
  readonly wasAlone: boolean;
}

/** Undefined if there is no marker. */
export async function readDamageMarker(disk: Disk, directory: string): Promise<DamageMarker | undefined> {
  const bytes = await readSmallFile(disk, `${directory}/${MARKER}`, MARKER_BYTES_MAX);
  if (bytes === undefined) return undefined;
  const [copies = "", why = ""] = fromUtf8(bytes).split("\n");
  const text = `Cannot open the store in ${directory}: it was found damaged while the node ran (${why})`;
  return { damage: new AlthingError("DATA_CORRUPT", text, { details: { directory } }), wasAlone: copies !== "copies" };
}

/** store-damage/never-read-again: called after the engine was moved. */
export async function removeDamageMarker(disk: Disk, directory: string): Promise<void> {
  await disk.syncDirectory(directory);
  await disk.remove(`${directory}/${MARKER}`);
  await disk.syncDirectory(directory);
}
