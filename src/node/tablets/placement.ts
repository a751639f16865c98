/**
 * Chooses the nodes of each tablet: with the slot table of `ring/`, which is stored in the directory. Also computes the
 * next table when nodes join, leave or are drained. Pure functions: directory and members in, updates out.
 * Source  Garage's layout (deuxfleurs, *Optimal data placement*, 2022): a table that all nodes agree on, and that
 *         changes by moving as little as possible.
 *
 * - The hash of a tablet's id selects a slot, and the slot lists the nodes. The first one is the preferred leader,
 *   except for tablets that SQL uses (`leader-placement.ts`).
 * - A tablet that an operator has placed stays where it is, as long as its nodes may hold tablets.
 *
 * Example: four nodes and 1,024 slots with three nodes each.
 *     tablet 1000 → slot 137 → nodes 2, 4, 1      so it has replicas on 2, 4 and 1, and node 2 should lead
 * Node 5 joins. The next table gives it a fifth of all assignments, and leaves the others as they are:
 *     slot 137 → nodes 2, 5, 1                    one of its three replicas has to move
 *     slot 138 → nodes 3, 1, 2                    as before
 * The placement controller writes 2, 5, 1 into the descriptor of tablet 1000. The tablet's controller adds node 5 to
 * the group, and removes node 4 when node 5 has the state. With "hash modulo number of nodes" instead of a table,
 * almost every tablet would move.
 */
import { type GroupId, type NodeId, nodeId } from "../../base/ids.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../../coordination/directory.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import type { NodeSpec } from "../../ring/ring-node.ts";
import { SlotTable } from "../../ring/slot-table.ts";

export const SLOTS_NAME = "slots";
/** With 1,024 slots the loads of a hundred nodes differ by a few per cent. A slot takes 6 bytes in the directory. */
const SLOTS = 1_024;
export const REPLICAS = 3;

/** An entry of the directory never changes, so it is decoded once. */
const decoded = new WeakMap<DirectoryEntry, SlotTable>();

export function slotTable(directory: Pick<Directory, "get">): SlotTable | undefined {
  const entry = directory.get(SLOTS_NAME);
  if (entry === undefined) return undefined;
  const table = decoded.get(entry) ?? SlotTable.from(entry.bytes);
  decoded.set(entry, table);
  return table;
}

/** The table of a new keyspace. Undefined: no node may hold tablets. */
export function firstSlotTable(eligible: readonly NodeSpec[]): SlotTable | undefined {
  if (eligible.length === 0) return undefined;
  return new SlotTable({ nodes: eligible, slots: SLOTS, replicas: Math.min(REPLICAS, eligible.length) });
}

export const nodesFor = (table: SlotTable, tablet: GroupId): readonly NodeId[] =>
  table.ownerIds(table.slotOf(table.hash(`tablet/${tablet}`))).map((id) => nodeId(Number(id)));

/** The table for the current nodes. Returns the same object if nothing has to change. */
export function nextSlotTable(table: SlotTable, eligible: readonly NodeSpec[]): SlotTable {
  if (eligible.length === 0) return table; // no other node can take the tablets, so they stay
  const replicas = Math.min(REPLICAS, eligible.length);
  // Another number of replicas needs a new table. It changes only in clusters of one or two nodes.
  if (replicas !== table.replicas) return firstSlotTable(eligible) ?? table;
  const before = JSON.stringify(table.nodes);
  const plan = table.nextFor(eligible);
  return JSON.stringify(plan.table.nodes) === before ? table : plan.table;
}

export function slotTableUpdate(directory: Directory, table: SlotTable): DirectoryUpdate {
  return {
    expect: [{ name: SLOTS_NAME, version: directory.get(SLOTS_NAME)?.version ?? 0 }],
    changes: [{ name: SLOTS_NAME, bytes: table.snapshot() }],
  };
}

/** The nodes that a tablet should have instead of its declared ones. Undefined: nothing has to change. */
export function targetReplicas(
  table: SlotTable,
  { tablet, replicas, pinned }: TabletDescriptor,
  eligible: readonly NodeSpec[],
): readonly NodeId[] | undefined {
  const isPossible = replicas.every((id) => eligible.some((node) => node.id === String(id)));
  if (pinned && isPossible) return undefined;
  const target = nodesFor(table, tablet);
  return target.length === replicas.length && target.every((id, i) => id === replicas[i]) ? undefined : target;
}
