/**
 * Lowers the share of the blobs that a node gets, if its disk is too small for it. Pure functions.
 * Owns    the directory entry that says how often the weight of each node is halved in the slot table.
 * Leaves  the table to `tablets/placement.ts`, and moving the blobs to `fs/upkeep/upkeep.ts`.
 * Source  Ceph's `reweight-by-utilization`; design/consensus.md#the-slot-table.
 *
 * blob-shares/receivers-have-room. A share is lowered only if each node that gets more in return is live, and does not
 *     become nearly full. The number of copies and of zones never falls.
 * blob-shares/converges. A node's capacity includes the space of its present blobs, so moving them does not change it.
 *     A share is raised again only if a margin remains.
 *
 * Example: four nodes hold 768 slots of 100 MB each, and other files leave node 4 only 50 GB for blobs. At half the
 * weight it holds 439 slots, and each of the others 878.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { BLOB_SLOTS } from "../../fs/contents/blob-nodes.ts";
import { checkNodes, type NodeSpec } from "../../ring/ring-node.ts";
import { fairQuotas } from "../../ring/slot-quotas.ts";
import { lowBytes } from "./placement-model.ts";
import { occupiedBytes, type Survey, type SurveyedNode } from "./survey.ts";

/** By node id. Nodes with their full weight are omitted. */
export type Halvings = Readonly<Record<string, number>>;

const ENTRY = "blob-shares";
/** Enough to leave a node less than one slot. */
const HALVINGS_MAX = 16;

export function storedHalvings(directory: Pick<Directory, "get">): Halvings {
  const bytes = directory.get(ENTRY)?.bytes;
  return bytes === undefined ? {} : (JSON.parse(fromUtf8(bytes)) as Halvings); // `halvingsUpdate` wrote it
}

export function halvingsUpdate(directory: Pick<Directory, "get">, halvings: Halvings): DirectoryUpdate {
  return {
    expect: [{ name: ENTRY, version: directory.get(ENTRY)?.version ?? 0 }],
    changes: [{ name: ENTRY, bytes: utf8(JSON.stringify(halvings)) }],
  };
}

/** The nodes of the slot table. One whose share is lowered to almost nothing is omitted, or it might retain a slot. */
export function withShares(holders: readonly NodeSpec[], halvings: Halvings, factor: number): readonly NodeSpec[] {
  const quotas = quotasOf(holders, halvings, factor);
  return halved(holders, halvings).filter(({ id }) => halvings[id] === undefined || (quotas.get(id) ?? 0) > 0);
}

/** Returns the same object if nothing has to change. */
export function nextHalvings(survey: Survey, holders: readonly NodeSpec[], current: Halvings): Halvings {
  const slotBytes = survey.blobBytes / BLOB_SLOTS;
  const disks = new Map(survey.nodes.map(({ id, disk }) => [String(id), disk]));
  /** blob-shares/converges: the bytes of `slots` that would leave less than `lows` times the nearly full level. */
  const excess = (id: string, slots: number, lows = 1): number => {
    const disk = disks.get(id);
    if (disk === undefined) return 0;
    return Math.max(0, slots * slotBytes - blobCapacity(disk, lows));
  };
  const before = quotasOf(holders, current, survey.factor);
  const total = (quotas: Quotas): number => [...quotas].reduce((sum, [id, slots]) => sum + excess(id, slots), 0);
  // blob-shares/receivers-have-room
  const fits = ([id, slots]: readonly [string, number]): boolean =>
    slots <= (before.get(id) ?? 0) || (disks.get(id) !== undefined && excess(id, slots) === 0);

  let best = { halvings: current, quotas: before };
  for (let tried = best; ;) {
    const { halvings, quotas } = tried;
    const over = [...quotas].filter(([id, slots]) => excess(id, slots) > 0 && (halvings[id] ?? 0) < HALVINGS_MAX);
    if (over.length === 0) break;
    const next = { ...halvings, ...Object.fromEntries(over.map(([id]) => [id, (halvings[id] ?? 0) + 1])) };
    tried = { halvings: next, quotas: quotasOf(holders, next, survey.factor) };
    if ([...tried.quotas].every(fits) && total(tried.quotas) < total(best.quotas)) best = tried;
  }
  // Each new table restarts the audits, so a disk whose free space fluctuates must not change it all the time.
  if (best.halvings !== current || !survey.areBlobsAudited) return best.halvings;

  for (const [id, count] of Object.entries(current)) {
    if (disks.get(id) === undefined) continue;
    const { [id]: _, ...others } = current;
    for (let fewer = 0; fewer < count; fewer++) {
      const next = fewer === 0 ? others : { ...others, [id]: fewer };
      const slots = quotasOf(holders, next, survey.factor).get(id) ?? 0;
      if (slots > 0 && excess(id, slots, 1.5) === 0) return next;
    }
  }
  return current;
}

/** The space for blobs on all disks of a node, if `lows` times the nearly full level stays free on each file system. */
export function blobCapacity(node: NonNullable<SurveyedNode["disk"]>, lows = 1): number {
  const { disks, reserveBytes } = node;
  if (disks.length === 0) return Math.max(0, node.freeBytes + node.blobBytes - lows * lowBytes(node));
  let capacity = 0;
  for (const [at, first] of disks.entries()) {
    const sharing = disks.filter((disk) => disk === first || disk.sharesWith === first.path);
    if (first.sharesWith !== "" || !sharing.some(({ state }) => state === "ok" || state === "full")) continue;
    const blobBytes = sharing.reduce((sum, disk) => sum + occupiedBytes(disk), 0);
    const dataBytes = blobBytes + (at === 0 ? node.dataBytes - first.blobBytes : 0); // with the tablets
    const { freeBytes } = at === 0 ? node : first;
    capacity += Math.max(0, freeBytes + blobBytes - lows * lowBytes({ freeBytes, dataBytes, reserveBytes }));
  }
  return capacity;
}

/** The number of slots of each node, rounded. */
type Quotas = ReadonlyMap<string, number>;

function quotasOf(holders: readonly NodeSpec[], halvings: Halvings, factor: number): Quotas {
  if (holders.length === 0) return new Map();
  const nodes = checkNodes(halved(holders, halvings));
  const replicas = Math.min(factor, nodes.length);
  const minZones = Math.min(replicas, new Set(nodes.map(({ zone }) => zone)).size);
  const quotas = fairQuotas(nodes, { slots: BLOB_SLOTS, replicas, minZones });
  return new Map(nodes.map(({ id }, i) => [id, Math.round(quotas[i] ?? 0)]));
}

const halved = (holders: readonly NodeSpec[], halvings: Halvings): readonly NodeSpec[] =>
  holders.map((node) => ({ ...node, weight: (node.weight ?? 1) / 2 ** (halvings[node.id] ?? 0) }));
