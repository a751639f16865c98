/**
 * Updates the slot table when nodes join, leave or are drained, and the declared replicas of tablets when the table has
 * changed. It runs on the leader of the meta group. Each step is one update of the tablet directory, which is rejected
 * if another node has changed the same records.
 * Owns    when the next table is computed. Leaves the choice of the table to `placement.ts`, and moving replicas to the
 *         controller of each tablet.
 * Source  Garage's layout changes (deuxfleurs 2022): one table for all nodes, and a new version when nodes change.
 */

import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { placeTablet, type TabletMap } from "../../keyspace/tablet-map.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { SlotTable } from "../../ring/slot-table.ts";
import { eligibleNodes } from "./node-records.ts";
import { nextSlotTable, SLOTS_NAME, slotTable, slotTableUpdate, targetReplicas } from "./placement.ts";

export interface PlacementControllerOptions {
  readonly ports: TaskPorts;
  readonly directory: Directory;
  readonly map: () => TabletMap;
  readonly meta: {
    readonly members: readonly Member[];
    readonly isReadyLeader: boolean;
    onChange(listener: () => void): () => void;
  };
}

/** The delay after a change. Members are added one by one, and should lead to a single new table. */
const WAIT_MS = 1_000;
/** The maximum number of tablets in one update. The next update follows a second later. */
const BATCH_SIZE = 16;

export class PlacementController {
  readonly #options: PlacementControllerOptions;
  readonly #stop: readonly (() => void)[];
  readonly #task: BackgroundTask;
  /** The table that fits these nodes, and the descriptors that fit the table. Most changes affect neither. */
  #checked:
    | { readonly table: SlotTable; readonly eligibleJson: string; readonly placed: WeakSet<TabletDescriptor> }
    | undefined;

  constructor(options: PlacementControllerOptions) {
    this.#options = options;
    const { directory, meta, ports } = options;
    this.#task = new BackgroundTask(ports, {
      name: "tablet-placement",
      step: async (): Promise<StepResult> => {
        const update = this.#next();
        if (update !== undefined) await directory.update(update); // the change wakes the task again
        return "idle";
      },
    });
    const wake = (): void => {
      // This checks the directory, because the map receives the first table only after this listener.
      if (meta.isReadyLeader && directory.get(SLOTS_NAME) !== undefined) this.#task.wake(WAIT_MS);
    };
    this.#stop = [directory.onChange(wake), meta.onChange(wake)];
    wake();
  }

  async close(): Promise<void> {
    for (const stop of this.#stop) stop();
    await this.#task.close();
  }

  /** The update that corrects the next difference between what is declared and what should be. */
  #next(): DirectoryUpdate | undefined {
    const { directory, map, meta } = this.#options;
    const table = slotTable(directory);
    if (table === undefined || !meta.isReadyLeader) return undefined;
    const eligible = eligibleNodes(directory, meta.members);
    const eligibleJson = JSON.stringify(eligible);
    if (this.#checked?.table !== table || this.#checked.eligibleJson !== eligibleJson) {
      const next = nextSlotTable(table, eligible);
      if (next !== table) return slotTableUpdate(directory, next);
      this.#checked = { table, eligibleJson, placed: new WeakSet() };
    }
    const { placed } = this.#checked;
    const changes: DirectoryUpdate[] = [];
    for (const descriptor of map().descriptors) {
      const nodes = placed.has(descriptor) ? undefined : targetReplicas(table, descriptor, eligible);
      if (nodes === undefined) {
        placed.add(descriptor);
        continue;
      }
      const update = placeTablet(directory, descriptor.tablet, { replicas: nodes, pinned: false });
      if (update !== undefined) changes.push(update);
      if (changes.length === BATCH_SIZE) break;
    }
    if (changes.length === 0) return undefined;
    return { expect: changes.flatMap(({ expect }) => expect), changes: changes.flatMap((one) => one.changes) };
  }
}
