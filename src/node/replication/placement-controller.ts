/**
 * Keeps the placement of tablets and blobs in line with the cluster. On the leader of the meta group it updates the
 * slot table of the blobs, surveys all nodes, and declares the moves of tablets that the planner returns.
 * Owns    when that happens, and the smoothed load of each tablet. It has no state that the next leader would need.
 * Leaves  the slot table to `tablets/placement.ts`, the choice of moves to `placement-planner.ts`, and moving replicas
 *         to the controller of each tablet.
 * Source  design/consensus.md#placement-and-repair.
 *
 * placement/planned-from-current. A move is declared only if the tablet's descriptor is still the one that it was
 *     planned from. So it never overwrites an operator's move, or one of another leader.
 */
import { type GroupId, type NodeId, nodeId } from "../../base/ids.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory } from "../../coordination/directory.ts";
import { DIRECTORY_CHANGES_MAX } from "../../coordination/store/directory-state.ts";
import { placeTablet, type TabletMap } from "../../keyspace/tablet-map.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { NodeSpec } from "../../ring/ring-node.ts";
import type { SlotTable } from "../../ring/slot-table.ts";
import { isDead } from "../placement/node-liveness.ts";
import { eligibleNodes, expectNodeRecord, nodeRecord } from "../placement/node-records.ts";
import { nextSlotTable, slotHolders, slotTable, slotTableUpdate } from "../placement/placement.ts";
import { halvingsUpdate, nextHalvings, storedHalvings, withShares } from "./blob-shares.ts";
import type { PlacementLimits } from "./placement-model.ts";
import { type MoveReason, type PlannedMove, planPlacement } from "./placement-planner.ts";
import { type ReplicationReport, replicationReport } from "./replication-report.ts";
import type { Survey } from "./survey.ts";

export interface PlacementControllerOptions {
  readonly ports: TaskPorts;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly map: () => Pick<TabletMap, "count" | "descriptorOf">;
  readonly members: () => readonly Member[];
  /** Whether this node leads the meta group, and the keyspace exists. */
  readonly isActive: () => boolean;
  readonly survey: (signal: AbortSignal) => Promise<Survey>;
  readonly limits: PlacementLimits;
}

const ROUND_MS = 10_000;
/** The delay after a change, and while tablets move. Members are added one by one, and should lead to one new table. */
const WAIT_MS = 1_000;
/** With many tablets a round takes longer, and the delay grows so that rounds take a small share of the time. */
const WAIT_MS_PER_TABLET = 0.5;
/**
 * The planned load follows a rise immediately, and halves in this time after a fall: a new leader reports 0 at first.
 */
const LOAD_HALF_LIFE_MS = 60_000;

export class PlacementController {
  /** The moves that this node has declared. */
  readonly moves: Record<MoveReason, number> = { repair: 0, zone: 0, disk: 0, load: 0, bytes: 0, leaders: 0 };
  readonly #options: PlacementControllerOptions;
  readonly #task: BackgroundTask;
  /** The table that fits these nodes. Computing the next one takes tens of milliseconds. */
  #checked: { readonly table: SlotTable; readonly inputJson: string } | undefined;
  #loads = { atMs: 0, work: new Map<GroupId, number>() };
  #report: ReplicationReport | undefined;

  constructor(options: PlacementControllerOptions) {
    this.#options = options;
    this.#task = new BackgroundTask(options.ports, {
      name: "tablet-placement",
      step: (signal) => this.#round(signal),
      intervalMs: () => (options.isActive() ? ROUND_MS : undefined),
      busyDelayMs: () => this.#waitMs,
      backlog: () => this.#report?.tablets.moving ?? 0,
    });
  }

  /** Of the last round. Undefined unless this node leads the meta group. */
  get report(): ReplicationReport | undefined {
    return this.#report;
  }

  /** Called when the meta group or the directory has changed. */
  wake(): void {
    if (this.#options.isActive()) this.#task.wake(this.#waitMs);
    else this.#report = undefined;
  }

  async close(): Promise<void> {
    await this.#task.close();
  }

  get #waitMs(): number {
    return Math.min(ROUND_MS, Math.max(WAIT_MS, WAIT_MS_PER_TABLET * this.#options.map().count));
  }

  async #round(signal: AbortSignal): Promise<StepResult> {
    const { isActive, settings, limits } = this.#options;
    if (!isActive()) return "idle";
    await this.#updateSlotTable(signal);
    const survey = await this.#options.survey(signal);
    if (!isActive()) return "idle";
    const report = replicationReport(survey, settings.get("replication.dead_node_timeout"));
    this.#report = report;
    const work = this.#smoothLoads(survey);
    await this.#declare(
      planPlacement(survey, limits, ({ descriptor }) => work.get(descriptor.tablet) ?? 0),
      signal,
    );
    await this.#updateShares(survey, signal);
    // The end of a move or of an election changes nothing in the directory, so nothing else would wake the task.
    return report.tablets.moving + report.tablets.unavailable > 0 ? "busy" : "idle";
  }

  #holders(factor: number): readonly NodeSpec[] {
    const { directory, members } = this.#options;
    return slotHolders(eligibleNodes(directory, members()), factor, (node: NodeId) => isDead(directory, node));
  }

  /** The update wakes the task, whose next round changes the slot table. */
  async #updateShares(survey: Survey, signal: AbortSignal): Promise<void> {
    const { directory, ports } = this.#options;
    const before = storedHalvings(directory);
    const halvings = nextHalvings(survey, this.#holders(survey.factor), before);
    if (halvings !== before && (await directory.update(halvingsUpdate(directory, halvings), { signal })))
      ports.observer.observe({ type: "blob-shares-changed", level: "info", halvings });
  }

  async #updateSlotTable(signal: AbortSignal): Promise<void> {
    const { directory, settings } = this.#options;
    const table = slotTable(directory);
    if (table === undefined) return;
    const factor = settings.get("replication.factor");
    const holders = withShares(this.#holders(factor), storedHalvings(directory), factor);
    const inputJson = JSON.stringify([factor, holders]);
    if (this.#checked?.table === table && this.#checked.inputJson === inputJson) return;
    const next = nextSlotTable(table, holders, factor);
    if (next === table) {
      this.#checked = { table, inputJson };
      return;
    }
    const { expect, changes } = slotTableUpdate(directory, next);
    // tablet-admin/removal-fenced: a late update must not make a node that is being removed the only owner of a slot.
    const records = holders.map(({ id }) => expectNodeRecord(directory, nodeId(Number(id))));
    await directory.update({ expect: [...expect, ...records].slice(0, DIRECTORY_CHANGES_MAX), changes }, { signal });
  }

  #smoothLoads({ tablets }: Survey): ReadonlyMap<GroupId, number> {
    const atMs = this.#options.ports.clock.monotonicMs();
    const decay = 0.5 ** ((atMs - this.#loads.atMs) / LOAD_HALF_LIFE_MS);
    const work = new Map<GroupId, number>();
    for (const { descriptor, leader } of tablets) {
      const value = Math.max(leader?.work ?? 0, Math.floor(decay * (this.#loads.work.get(descriptor.tablet) ?? 0)));
      if (value > 0) work.set(descriptor.tablet, value);
    }
    this.#loads = { atMs, work };
    return work;
  }

  async #declare(planned: readonly PlannedMove[], signal: AbortSignal): Promise<void> {
    const { directory, map, ports } = this.#options;
    const moves: PlannedMove[] = [];
    const receivers = new Set<NodeId>();
    for (const move of planned) {
      const { descriptor, replicas } = move;
      // placement/planned-from-current. The update expects the versions that are current now.
      if (map().descriptorOf(descriptor.tablet) !== descriptor) continue;
      const added = replicas.filter((id) => !descriptor.replicas.includes(id));
      if (added.some((id) => nodeRecord(directory, id).fenced)) continue; // tablet-admin/removal-fenced
      if (moves.length + receivers.size + added.length >= DIRECTORY_CHANGES_MAX) break; // the rest is planned again
      moves.push(move);
      for (const id of added) receivers.add(id);
    }
    const updates = moves.flatMap(
      ({ descriptor, replicas }) => placeTablet(directory, descriptor.tablet, { replicas, pinned: false }) ?? [],
    );
    if (updates.length === 0) return;
    const update = {
      expect: [
        ...updates.flatMap(({ expect }) => expect),
        ...[...receivers].map((id) => expectNodeRecord(directory, id)),
      ],
      changes: updates.flatMap(({ changes }) => changes),
    };
    if (!(await directory.update(update, { signal }))) return; // the concurrent change wakes the task
    for (const { descriptor, replicas, reason } of moves) {
      this.moves[reason]++;
      const { tablet, replicas: from } = descriptor;
      ports.observer.observe({ type: "tablet-placed", level: "debug", tablet, from, to: replicas, reason });
    }
  }
}
