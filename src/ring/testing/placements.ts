/** Every kind of placement with its properties: the rows of the tests that hold for all kinds. */
import { Anchor } from "../anchor.ts";
import { BoundedLoads } from "../bounded-loads.ts";
import { Ring } from "../hash-ring.ts";
import { Jump } from "../jump.ts";
import { Ketama } from "../ketama.ts";
import { Maglev } from "../maglev.ts";
import { MultiProbe } from "../multi-probe.ts";
import type { Placement } from "../placement.ts";
import { Rendezvous } from "../rendezvous.ts";
import type { NodeSpec } from "../ring-node.ts";
import { SlotTable } from "../slot-table.ts";

export interface Kind {
  readonly name: string;
  make(nodes: readonly NodeSpec[]): Placement;
  readonly hasWeights: boolean;
  /** True if no key ever moves between two unchanged nodes. */
  readonly isMonotone: boolean;
  readonly removes: "any" | "last";
  /** True if results depend on the set of nodes, not on their order. */
  readonly ignoresOrder: boolean;
  /** The highest load of 100 equal nodes, and how far a share may deviate from its weight. */
  readonly peakMax: number;
}

const exact = { hasWeights: true, isMonotone: true, removes: "any", ignoresOrder: true } as const;

export const kinds: readonly Kind[] = [
  { ...exact, name: "ring", make: (nodes) => new Ring({ nodes }), peakMax: 1.3 },
  { ...exact, name: "rendezvous", make: (nodes) => new Rendezvous({ nodes }), peakMax: 1.1 },
  { ...exact, name: "multi-probe", make: (nodes) => new MultiProbe({ nodes }), peakMax: 1.15 },
  { ...exact, name: "bounded ring", make: (nodes) => new BoundedLoads(new Ring({ nodes })), peakMax: 1.3 },
  { ...exact, name: "maglev", make: (nodes) => new Maglev({ nodes }), isMonotone: false, peakMax: 1.01 },
  {
    ...exact,
    name: "slot table",
    make: (nodes) => new SlotTable({ nodes, replicas: 1, slots: 2_048 }),
    peakMax: 1.03,
  },
  {
    ...exact,
    name: "ketama",
    make: (nodes) => new Ketama({ nodes }),
    isMonotone: false,
    ignoresOrder: false,
    peakMax: 1.3,
  },
  {
    name: "jump",
    make: (nodes) => new Jump({ nodes }),
    hasWeights: false,
    isMonotone: true,
    removes: "last",
    ignoresOrder: false,
    peakMax: 1.1,
  },
  {
    name: "anchor",
    make: (nodes) => new Anchor({ nodes, capacity: 2 * nodes.length + 3 }),
    hasWeights: false,
    isMonotone: true,
    removes: "any",
    ignoresOrder: false,
    peakMax: 1.1,
  },
];

/** `count` nodes in some zones. Their ids sort differently than their numbers. */
export function someNodes(count: number, zones = 1): readonly NodeSpec[] {
  return Array.from({ length: count }, (_, i) => ({ id: `node-${i}`, zone: zones === 1 ? "" : `zone-${i % zones}` }));
}

/** `count` evenly spaced hashes. */
export function* spacedHashes(count: number): Generator<number> {
  for (let i = 0; i < count; i++) yield Math.floor(((i + 0.5) * 2 ** 32) / count);
}
