/**
 * Blob placement, from the slot table (`tablets/placement.ts`). The first write to the keyspace
 * creates the table, and a session is written before the first blob.
 */
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory } from "../../coordination/directory.ts";
import { storedSetting } from "../../coordination/replicated-settings.ts";
import { BLOB_SLOTS } from "../../fs/contents/blob-nodes.ts";
import { tagOf } from "../../fs/erasure/shard-ids.ts";
import { type ErasureLayout, shardCount } from "../../fs/erasure/shard-layout.ts";
import type { ShardPlacement } from "../../fs/erasure/shard-nodes.ts";
import type { SlotTable } from "../../ring/slot-table.ts";
import { isDead } from "../placement/node-liveness.ts";
import { eligibleNodes, nodeRecord } from "../placement/node-records.ts";
import { SLOTS_NAME, slotTable } from "../placement/placement.ts";
import { ShardTable } from "./shard-placement.ts";

const NO_NODES: readonly NodeId[] = [];

export class SlotPlacement implements ShardPlacement {
  readonly #directory: Pick<Directory, "get">;
  readonly #members: () => readonly Member[];
  #table: SlotTable | undefined;
  #version = 0;
  /** By the first tag of the layout, each with what it was computed from. */
  readonly #shardTables = new Map<number, { readonly input: string; readonly table: ShardTable }>();

  constructor(directory: Pick<Directory, "get">, members: () => readonly Member[]) {
    this.#directory = directory;
    this.#members = members;
  }

  /** Changes with the table. 0: there is none yet. */
  get version(): number {
    const version = this.#directory.get(SLOTS_NAME)?.version ?? 0;
    if (version !== this.#version) {
      this.#table = slotTable(this.#directory);
      this.#version = version;
    }
    return version;
  }

  owners(slot: number): readonly NodeId[] {
    if (this.version === 0 || this.#table === undefined) return NO_NODES;
    return this.#table.ownerIds(this.#slotOf(this.#table, slot)).map(toNodeId);
  }

  substitutes(slot: number): readonly NodeId[] {
    const owners = this.owners(slot);
    const table = this.#table;
    if (table === undefined) return NO_NODES;
    const order = new Set<NodeId>();
    const hash = this.#slotOf(table, slot) * (2 ** 32 / table.slots);
    table.walk(hash, (index) => {
      const node = table.nodes[index];
      if (node !== undefined) order.add(toNodeId(node.id));
      return false;
    });
    for (const owner of owners) order.delete(owner);
    return [...order];
  }

  shardOwners(slot: number, layout: ErasureLayout): readonly NodeId[] {
    return this.#shardTable(layout).owners(slot);
  }

  shardNodes(layout: ErasureLayout): readonly NodeId[] {
    return this.#shardTable(layout).nodes;
  }

  shardZones(layout: ErasureLayout, without?: NodeId): readonly string[] {
    const eligible = eligibleNodes(this.#directory, this.#members()).filter(({ id }) => toNodeId(id) !== without);
    const holders = slotTable(this.#directory)?.nodes;
    // The next table follows the zones of the eligible nodes.
    const kept = eligible.filter(({ id }) => holders?.some((holder) => holder.id === id) ?? true);
    return new ShardTable(layout, kept, eligible).zones;
  }

  get eligible(): ShardPlacement["eligible"] {
    return eligibleNodes(this.#directory, this.#members()).map(({ id, zone = "" }) => ({
      id: toNodeId(id),
      zone,
      isDead: isDead(this.#directory, toNodeId(id)),
    }));
  }

  #shardTable(layout: ErasureLayout): ShardTable {
    const { version } = this;
    const holders = this.#table?.nodes ?? [];
    const eligible = holders.length < shardCount(layout) ? eligibleNodes(this.#directory, this.#members()) : [];
    const input = `${version} ${eligible.map(({ id }) => id).join()}`;
    const known = this.#shardTables.get(tagOf(layout, 0));
    if (known?.input === input) return known.table;
    const table = new ShardTable(layout, holders, eligible);
    this.#shardTables.set(tagOf(layout, 0), { input, table });
    return table;
  }

  get allNodes(): readonly NodeId[] {
    return this.#members().flatMap(({ id, acceptor }) => (acceptor === true ? [] : [id]));
  }

  /**
   * Counts members, not owners: the first table may date from when only one node was known, which is too few. A member
   * that was added and has never started cannot get a copy, so it would stop the writes of a single node.
   */
  get copiesNeeded(): number {
    const nodes = this.#members()
      .filter(storesBlobs)
      .filter(({ id }) => !nodeRecord(this.#directory, id).drained);
    const factor = storedSetting(this.#directory, "replication.factor");
    return Math.floor(Math.min(factor, Math.max(nodes.length, 1)) / 2) + 1;
  }

  /** False for an acceptor, and for a member that was added and has never started. Neither can be asked. */
  mayHaveBlobs(node: NodeId): boolean {
    const member = this.#members().find(({ id }) => id === node);
    return member === undefined || storesBlobs(member);
  }

  /** All tables have `BLOB_SLOTS` slots today. With another number, adjacent slots share one. */
  #slotOf(table: SlotTable, slot: number): number {
    return Math.floor((slot * table.slots) / BLOB_SLOTS);
  }
}

const storesBlobs = ({ acceptor, role, incarnation }: Member): boolean =>
  acceptor !== true && (role === "voter" || incarnation !== 0);

const toNodeId = (id: string): NodeId => nodeId(Number(id));
