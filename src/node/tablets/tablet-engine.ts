/**
 * The storage engine that all tablets of a node share. It is opened with the first tablet: a node that only serves etcd
 * clients has none.
 * Owns    opening the engine, and what happens when it is damaged or its disk fails.
 * Leaves  its content to `keyspace/shared-engine.ts`.
 *
 * tablet-engine/damaged. As store-damage/never-read-again: an engine that was found damaged is never read again. Its
 *     tablets get their state from other nodes. If this node has the only replica of a tablet, the engine stays as it
 *     is, and the node reports it. Damage that concerns only some tablets does not count (replicas/damage-is-local).
 * tablet-engine/failed-write-stops. A write that fails with DISK_FAILED stops the node, regardless of its caller.
 *     Garbage collection and compaction only log their errors, and the next checkpoint may be far away.
 */
import { type AlthingError, hasCode } from "../../base/errors.ts";
import { convertTablets } from "../../keyspace/format-14.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Engine, EngineOpener } from "../../storage/engine/engine.ts";
import { ReaderPool } from "../../storage/engine/reader-pool.ts";
import { currentPaths, retainDamaged } from "../retained-state.ts";
import {
  DamageHandler,
  type DamageSource,
  noOtherCopy,
  readDamageMarker,
  removeDamageMarker,
} from "../store-damage.ts";

const DIRECTORY = "tablets";
export const TABLET_ENGINE_DIRECTORY: string = currentPaths.tablets;

export interface TabletEngineOptions {
  readonly engines: EngineOpener;
  /** This node has the only replica of some tablet. */
  readonly isAlone: () => boolean;
  readonly hasSpaceForDeleted: (bytes: number, freesMore?: boolean) => boolean;
  readonly isSpaceLow: () => boolean;
  /** Called when there may be segments to compact or to delete. */
  readonly onSegmentWork: () => void;
  /** As in `SharedEngine`. */
  readonly onTabletDamage: SharedEngine["onTabletDamage"];
  /** Stops the node. */
  readonly fail: (error: AlthingError) => void;
}

export class TabletEngine implements DamageSource {
  readonly #ports: Ports;
  readonly #options: TabletEngineOptions;
  readonly #listeners = new Set<(error: AlthingError) => void>();
  #opening: Promise<SharedEngine> | undefined;
  #engine: Engine | undefined;
  #damageHandler: DamageHandler | undefined;
  #isClosed = false;
  /** Undefined before it is open. */
  opened: SharedEngine | undefined;
  /** Its threads start with the first large scan. Undefined: the engine is not open, or has no threads. */
  readers: ReaderPool | undefined;
  damage: AlthingError | undefined;

  constructor(ports: Ports, options: TabletEngineOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Whether the node has ever had a tablet. */
  async exists(): Promise<boolean> {
    return (await this.#ports.disk.list(DIRECTORY)).length > 0;
  }

  /** Opens or creates the engine, once. After DATA_CORRUPT, DATA_NEWER, DISK_FULL or DISK_FAILED it may be retried. */
  open(): Promise<SharedEngine> {
    this.#opening ??= this.#open().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  onDamage(listener: (error: AlthingError) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The engine while it can be read. */
  get readable(): SharedEngine | undefined {
    return this.#isClosed ? undefined : this.opened;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#opening?.catch(() => undefined); // the caller of `open` gets the error
    this.readers?.close();
    await this.#damageHandler?.close();
    await this.#engine?.close();
  }

  async #open(): Promise<SharedEngine> {
    const { disk, observer } = this.#ports;
    const { engines, isAlone, hasSpaceForDeleted, isSpaceLow, fail } = this.#options;
    await disk.makeDirectory(DIRECTORY);
    await disk.syncDirectory("");
    const discard = async (damage: AlthingError, wasAlone: boolean): Promise<void> => {
      if (wasAlone) throw noOtherCopy(damage);
      observer.observe({ type: "engine-discarded", level: "warn", why: damage.message });
      await retainDamaged(disk, engines, "tablets");
    };
    const marked = await readDamageMarker(disk, DIRECTORY);
    if (marked !== undefined) {
      await discard(marked.damage, marked.wasAlone);
      await removeDamageMarker(disk, DIRECTORY);
    }
    for (let attempt = 1; ; attempt++) {
      let engine: Engine | undefined;
      try {
        engine = await engines.open(TABLET_ENGINE_DIRECTORY);
        const shared = new SharedEngine(engine, (error) => this.#damaged(error), hasSpaceForDeleted, isSpaceLow);
        await convertTablets(engine, shared, this.#ports); // format-14/converted-first
        shared.segments.onWork = this.#options.onSegmentWork;
        shared.onTabletDamage = this.#options.onTabletDamage;
        shared.onDiskFailure = fail; // tablet-engine/failed-write-stops
        this.#engine = engine;
        this.opened = shared;
        this.readers = engine.startReader && new ReaderPool(engine.startReader, engine.readersMax ?? 1, this.#ports);
        const options = { store: this, directory: DIRECTORY, isAlone, notify: () => Promise.resolve(), fail };
        this.#damageHandler = new DamageHandler(this.#ports, options);
        return shared;
      } catch (error) {
        await engine?.close();
        if (!hasCode(error, "DATA_CORRUPT") || attempt > 1) throw error;
        await discard(error, isAlone());
      }
    }
  }

  #damaged(error: AlthingError): void {
    this.damage ??= error;
    for (const listener of this.#listeners) listener(error);
  }
}
