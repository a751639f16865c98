/**
 * The slot table of `ring/`, which is stored in the directory. It places the blobs of files, and the first replicas of
 * a new keyspace; afterwards `replication/placement-planner.ts` moves the tablets. Pure functions: directory and
 * members in, updates out.
 * Source  Garage's layout (deuxfleurs, *Optimal data placement*, 2022): a table that all nodes agree on, and that
 *         changes by moving as little as possible.
 *
 * Example: four nodes and 1,024 slots with three nodes each. Node 5 joins. The next table gives it a fifth of all
 * assignments, and leaves the others as they are:
 *     slot 137 → nodes 2, 5, 1                    it had 2, 4, 1, so one copy of each of its blobs has to move
 *     slot 138 → nodes 3, 1, 2                    as before
 * With "hash modulo number of nodes" instead of a table, almost every blob would move.
 */
import { type GroupId, type NodeId, nodeId } from "../../base/ids.ts";
import { clusterSettings } from "../../config/cluster-settings.ts";
import type { Directory, DirectoryEntry, DirectoryUpdate } from "../../coordination/directory.ts";
import type { NodeSpec } from "../../ring/ring-node.ts";
import { SlotTable } from "../../ring/slot-table.ts";

export const SLOTS_NAME = "slots";
/** With 1,024 slots the loads of a hundred nodes differ by a few per cent. A slot takes 6 bytes in the directory. */
const SLOTS = 1_024;
const DEFAULT_FACTOR: number = clusterSettings["replication.factor"].default;

/** An entry of the directory never changes, so it is decoded once. */
const decoded = new WeakMap<DirectoryEntry, SlotTable>();

export function slotTable(directory: Pick<Directory, "get">): SlotTable | undefined {
  const entry = directory.get(SLOTS_NAME);
  if (entry === undefined) return undefined;
  return decoded.getOrInsertComputed(entry, () => SlotTable.from(entry.bytes));
}

/** The table of a new keyspace. Undefined: no node may hold tablets. */
export function firstSlotTable(eligible: readonly NodeSpec[], factor: number = DEFAULT_FACTOR): SlotTable | undefined {
  if (eligible.length === 0) return undefined;
  return new SlotTable({ nodes: eligible, slots: SLOTS, replicas: Math.min(factor, eligible.length) });
}

export const nodesFor = (table: SlotTable, tablet: GroupId): readonly NodeId[] =>
  table.ownerIds(table.slotOf(table.hash(`tablet/${tablet}`))).map((id) => nodeId(Number(id)));

/**
 * The nodes of the next table. A dead node stays if no live one can replace it, so that the number of owners of a slot
 * does not fall. With a single copy there is nothing to repair from.
 */
export function slotHolders(
  eligible: readonly NodeSpec[],
  factor: number,
  isDead: (node: NodeId) => boolean,
): readonly NodeSpec[] {
  const dead = eligible.filter(({ id }) => isDead(nodeId(Number(id))));
  const replaced = factor === 1 ? [] : dead.slice(0, Math.max(0, eligible.length - factor));
  return eligible.filter((node) => !replaced.includes(node));
}

/** The table for the current nodes. Returns the same object if nothing has to change. */
export function nextSlotTable(
  table: SlotTable,
  eligible: readonly NodeSpec[],
  factor: number = DEFAULT_FACTOR,
): SlotTable {
  if (eligible.length === 0) return table; // no other node can take the blobs, so they stay
  const next = table.nextFor(eligible, Math.min(factor, eligible.length)).table;
  const isSame = next.replicas === table.replicas && JSON.stringify(next.nodes) === JSON.stringify(table.nodes);
  return isSame ? table : next;
}

export function slotTableUpdate(directory: Directory, table: SlotTable): DirectoryUpdate {
  return {
    expect: [{ name: SLOTS_NAME, version: directory.get(SLOTS_NAME)?.version ?? 0 }],
    changes: [{ name: SLOTS_NAME, bytes: table.snapshot() }],
  };
}
