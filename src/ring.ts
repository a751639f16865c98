/**
 * `althing/ring`: maps keys to nodes. It has no dependencies and does not need Node.js, so it also runs in browsers and
 * workers.
 *
 * ```ts
 * import { Ring, SlotTable } from "althing/ring";
 * const ring = new Ring({ nodes: [{ id: "a" }, { id: "b", weight: 2 }] });
 * ring.get("user:7"); // "b"
 *
 * const table = new SlotTable({ nodes, slots: 4096, replicas: 3 });
 * const { table: next, moves } = table.next({ type: "add", node: { id: "d", zone: "west" } });
 * ```
 */
export { AlthingError, type ErrorCode } from "./base/errors.ts";
export { type Analysis, type AnalyzeOptions, analyze, type Disruption, type NodeAnalysis } from "./ring/analyze.ts";
export { Anchor, type AnchorOptions } from "./ring/anchor.ts";
export { assignBounded, BoundedLoads, type BoundedLoadsOptions } from "./ring/bounded-loads.ts";
export { Ring, type RingOptions } from "./ring/hash-ring.ts";
export { Jump, type JumpOptions, jumpHash } from "./ring/jump.ts";
export { Ketama, type KetamaOptions } from "./ring/ketama.ts";
export { HASH_VERSION, hashKey, type Key } from "./ring/key-hash.ts";
export { Maglev, type MaglevOptions } from "./ring/maglev.ts";
export { MultiProbe, type MultiProbeOptions } from "./ring/multi-probe.ts";
export type { Placement, PlacementType, SpreadOptions } from "./ring/placement.ts";
export { PlacementError, type PlacementReason } from "./ring/placement-error.ts";
export { Rendezvous, type RendezvousOptions } from "./ring/rendezvous.ts";
export { restorePlacement } from "./ring/restore-placement.ts";
export type { NodeChange, NodeSpec, RingNode } from "./ring/ring-node.ts";
export { type SlotMove, type SlotPlan, SlotTable, type SlotTableOptions } from "./ring/slot-table.ts";
