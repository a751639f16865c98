/**
 * Updates the slot table when nodes join, leave or are drained, and the tablets' declared replicas when the table has
 * changed. It runs on the meta group's leader. Each step is one update of the directory, which is rejected if somebody
 * else has changed the same records.
 * Owns    when the next table is made. Leaves the choice of the table to `placement.ts`, and moving replicas to each
 *         tablet's controller.
 * Source  Garage's layout changes (deuxfleurs 2022): one table for all, and a new version when nodes change.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { placeTablet, type TabletMap } from "../../keyspace/tablet-map.ts";
import type { Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import type { SlotTable } from "../../ring/slot-table.ts";
import { eligibleNodes } from "./node-records.ts";
import { betterReplicas, nextSlotTable, SLOTS_NAME, slotTable, slotTableUpdate } from "./placement.ts";

export interface PlacementControllerOptions {
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly directory: Directory;
  readonly map: () => TabletMap;
  readonly meta: {
    readonly members: readonly Member[];
    readonly isReadyLeader: boolean;
    onChange(listener: () => void): () => void;
  };
}

/** Waits for this time after a change: members are added one after the other, and should lead to one new table. */
const WAIT_MS = 1_000;
/** The most tablets in one update. The next update follows a second later. */
const TABLETS_AT_ONCE = 16;

export class PlacementController {
  readonly #options: PlacementControllerOptions;
  readonly #stop: readonly (() => void)[];
  #timer: Timer | undefined;
  #updating: Promise<void> | undefined;
  /** The table that fits these nodes, and the descriptors that fit the table. Most changes of the directory concern neither. */
  #checked:
    | { readonly table: SlotTable; readonly placesText: string; readonly placed: WeakSet<TabletDescriptor> }
    | undefined;
  #isClosed = false;

  constructor(options: PlacementControllerOptions) {
    this.#options = options;
    const check = (): void => this.#checkSoon();
    this.#stop = [options.directory.onChange(check), options.meta.onChange(check)];
    check();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const stop of this.#stop) stop();
    await this.#updating;
  }

  #checkSoon(): void {
    const { directory, meta, ports } = this.#options;
    if (this.#isClosed || this.#timer !== undefined || !meta.isReadyLeader) return;
    if (directory.get(SLOTS_NAME) === undefined) return; // not the map: it hears of the first table after this listener
    this.#timer = ports.clock.timer(WAIT_MS, () => {
      this.#timer = undefined;
      this.#updating = this.#update();
    });
  }

  async #update(): Promise<void> {
    try {
      const update = this.#next();
      // the change of the directory calls `#checkSoon` again
      if (update !== undefined) await this.#options.directory.update(update);
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      if (error.code === "CLOSED") return;
      this.#options.ports.observer.observe({ type: "placement-delayed", level: "warn", why: error.message });
      this.#checkSoon();
    }
  }

  /** The update that corrects the next difference between what is declared and what should be. */
  #next(): DirectoryUpdate | undefined {
    const { directory, map, meta } = this.#options;
    const table = slotTable(directory);
    if (table === undefined || !meta.isReadyLeader) return undefined;
    const places = eligibleNodes(directory, meta.members);
    const placesText = JSON.stringify(places);
    if (this.#checked?.table !== table || this.#checked.placesText !== placesText) {
      const next = nextSlotTable(table, places);
      if (next !== table) return slotTableUpdate(directory, next);
      this.#checked = { table, placesText, placed: new WeakSet() };
    }
    const { placed } = this.#checked;
    const changes: DirectoryUpdate[] = [];
    for (const descriptor of map().descriptors) {
      const nodes = placed.has(descriptor) ? undefined : betterReplicas(table, descriptor, places);
      if (nodes === undefined) {
        placed.add(descriptor);
        continue;
      }
      const update = placeTablet(directory, descriptor.tablet, { replicas: nodes, isPinned: false });
      if (update !== undefined) changes.push(update);
      if (changes.length === TABLETS_AT_ONCE) break;
    }
    if (changes.length === 0) return undefined;
    return { expect: changes.flatMap(({ expect }) => expect), changes: changes.flatMap((one) => one.changes) };
  }
}
