/**
 * Faults as data: what fails, when, and for how long. The schedule is drawn from the seed before the run, so that it
 * can be printed, replayed, and shrunk by leaving faults out. Swarm testing (Groce et al. 2012): each seed leaves out a
 * random subset of the kinds, because some bugs appear only if other faults do not.
 */
import type { Prng } from "../../base/prng.ts";
import type { KillMode } from "../machine.ts";

/**
 * The kinds that are drawn by default. A seed gives the same run only as long as this list and its order stay the same,
 * so new kinds go into `optionalFaultKinds`.
 */
export const faultKinds = [
  "crash",
  "pause",
  "partition",
  "clog",
  "reset",
  "clock-jump",
  "slow-disk",
  "stalled-disk",
  "sync-error",
  "full-disk",
  "rot",
  "wipe",
] as const;
/** These kinds are drawn only if a plan names them. */
export const optionalFaultKinds = ["lost-directory", "kill-at-write"] as const;
/**
 * These kinds are also drawn only if a plan names them. They often leave two leaders at the same time, the old one
 * unaware of the new one.
 *
 *   reset-partition  a partition whose connections also break: the nodes detect it without a timeout
 *   short-pause      a pause of one to two election timeouts: the others have just elected a new leader
 */
export const deposingFaultKinds = ["reset-partition", "short-pause"] as const;
export type FaultKind =
  (typeof faultKinds)[number] | (typeof optionalFaultKinds)[number] | (typeof deposingFaultKinds)[number];

/** How a partition separates the nodes. `bridge`: only one node reaches both sides. */
export type PartitionShape = "isolate" | "halves" | "one-way" | "bridge" | "link";

export type Fault = { readonly atMs: number } & (
  | { readonly type: "crash"; readonly node: number; readonly mode: KillMode; readonly downMs: number }
  | { readonly type: "pause"; readonly node: number; readonly forMs: number }
  /** `cuts` are directed: nothing passes from `from` to `to`. */
  | {
      readonly type: "partition";
      readonly shape: PartitionShape;
      readonly cuts: readonly (readonly [from: number, to: number])[];
      readonly forMs: number;
      /** True: the connections that are cut break immediately. Default: they only stall. */
      readonly breaks?: boolean;
    }
  | { readonly type: "clog"; readonly from: number; readonly to: number; readonly forMs: number }
  | { readonly type: "reset"; readonly a: number; readonly b: number }
  | { readonly type: "clock-jump"; readonly node: number; readonly byMs: number }
  | { readonly type: "slow-disk"; readonly node: number; readonly factor: number; readonly forMs: number }
  | { readonly type: "stalled-disk"; readonly node: number; readonly forMs: number }
  /** The next sync fails. The node must stop then, and is restarted after `downMs`. */
  | { readonly type: "sync-error"; readonly node: number; readonly downMs: number }
  | { readonly type: "full-disk"; readonly node: number; readonly freeBytes: number; readonly forMs: number }
  /** A bit in a file under `prefix` flips while the node is down. */
  | { readonly type: "rot"; readonly node: number; readonly prefix: string; readonly downMs: number }
  /** The node returns with an empty disk. */
  | { readonly type: "wipe"; readonly node: number; readonly downMs: number }
  /** One directory of the node's disk is lost; the others remain. */
  | { readonly type: "lost-directory"; readonly node: number; readonly directory: string; readonly downMs: number }
  /**
   * The node is killed at a change of its disk: a write, a sync, or a new, renamed or removed name. `write` counts the
   * changes from the fault's time on, starting with 1. `before`: the change is in flight, and may be partly done.
   * `after`: it is done, but the process never learns this. With `atMs` 0 the count begins at the node's first start,
   * before the cluster is ready.
   */
  | {
      readonly type: "kill-at-write";
      readonly node: number;
      readonly write: number;
      /** Only changes in this directory count. Default: all. */
      readonly directory?: string;
      readonly when: "before" | "after";
      readonly mode: KillMode;
      readonly downMs: number;
    }
  /**
   * The node is killed after a send: `send` counts from the fault's time on, starting with 1. Everything that it sends
   * over one connection in one event-loop iteration counts once, and is delivered. Never drawn at random: it is for
   * schedules that cover every step of a protocol.
   */
  | {
      readonly type: "kill-at-send";
      readonly node: number;
      readonly send: number;
      readonly mode: KillMode;
      readonly downMs: number;
    }
);

export interface FaultPlan {
  readonly nodes: number;
  readonly durationMs: number;
  /** The mean time between two faults. */
  readonly meanGapMs: number;
  /** The longest election timeout. Pauses and partitions are drawn both shorter and longer. */
  readonly electionMs: number;
  /** `rot` hits only files whose path begins with this. */
  readonly rotPrefix: string;
  /** The directories that `lost-directory` may remove. If there are none, none is lost. */
  readonly directories: readonly string[];
  /** The kinds that may be drawn. Each seed uses a subset of them, unless `swarm` is false. */
  readonly kinds: readonly FaultKind[];
  readonly swarm: boolean;
}

/** Draws the faults of one run, ordered by time. */
export function drawFaults(prng: Prng, plan: FaultPlan): readonly Fault[] {
  const kinds = plan.swarm ? plan.kinds.filter(() => prng.chance(0.6)) : plan.kinds;
  const faults: Fault[] = [];
  if (kinds.length === 0) return faults;
  let atMs = 0;
  for (;;) {
    atMs += -Math.log(1 - prng.unit()) * plan.meanGapMs;
    if (atMs >= plan.durationMs) return faults;
    const fault = drawFault(prng, plan, prng.pick(kinds), atMs);
    if (fault !== undefined) faults.push(fault);
  }
}

/** A duration: half of the draws are longer than two election timeouts, the other half are short. */
function drawSpan(prng: Prng, electionMs: number): number {
  return prng.chance(0.5) ? prng.between(10, electionMs) : electionMs * (2 + prng.unit() * 6);
}

function drawFault(prng: Prng, plan: FaultPlan, kind: FaultKind, atMs: number): Fault | undefined {
  const { nodes, electionMs } = plan;
  const node = prng.between(1, nodes);
  const forMs = drawSpan(prng, electionMs);
  switch (kind) {
    case "crash":
      return { type: kind, atMs, node, mode: prng.chance(0.5) ? "power" : "process", downMs: forMs };
    case "pause":
      return { type: kind, atMs, node, forMs };
    case "partition":
      return nodes < 2 ? undefined : { type: kind, atMs, ...drawPartition(prng, nodes), forMs };
    case "reset-partition":
      return nodes < 2 ? undefined : { type: "partition", atMs, ...drawPartition(prng, nodes), forMs, breaks: true };
    case "short-pause":
      return { type: "pause", atMs, node, forMs: electionMs * (1 + prng.unit()) };
    case "clog": {
      const to = otherNode(prng, nodes, node);
      return to === undefined ? undefined : { type: kind, atMs, from: node, to, forMs: Math.min(forMs, 5_000) };
    }
    case "reset": {
      const b = otherNode(prng, nodes, node);
      return b === undefined ? undefined : { type: kind, atMs, a: node, b };
    }
    case "clock-jump":
      return { type: kind, atMs, node, byMs: Math.floor((prng.unit() * 2 - 1) * 3_600_000) };
    case "slow-disk":
      return { type: kind, atMs, node, factor: prng.pick([5, 20, 100]), forMs };
    case "stalled-disk":
      return { type: kind, atMs, node, forMs };
    case "sync-error":
      return { type: kind, atMs, node, downMs: forMs };
    case "full-disk":
      return { type: kind, atMs, node, freeBytes: prng.pick([0, 4_096, 65_536, 1_048_576]), forMs };
    case "rot":
      return { type: kind, atMs, node, prefix: plan.rotPrefix, downMs: prng.between(10, electionMs) };
    case "wipe":
      return { type: kind, atMs, node, downMs: forMs };
    case "lost-directory":
      if (plan.directories.length === 0) return undefined;
      return { type: kind, atMs, node, directory: prng.pick(plan.directories), downMs: forMs };
    case "kill-at-write": {
      const when = prng.chance(0.5) ? "before" : "after";
      const mode = prng.chance(0.5) ? "power" : "process";
      return { type: kind, atMs, node, write: prng.between(1, KILL_AT_WRITE_MAX), when, mode, downMs: forMs };
    }
  }
}

const KILL_AT_WRITE_MAX = 100;

function otherNode(prng: Prng, nodes: number, node: number): number | undefined {
  return nodes < 2 ? undefined : ((node - 1 + prng.between(1, nodes - 1)) % nodes) + 1;
}

/** Draws the directed links that a partition cuts. */
export function drawPartition(
  prng: Prng,
  nodes: number,
): { readonly shape: PartitionShape; readonly cuts: readonly (readonly [number, number])[] } {
  const shape = prng.pick<PartitionShape>(["isolate", "halves", "one-way", "bridge", "link"]);
  const order = prng.shuffle(Array.from({ length: nodes }, (_, i) => i + 1));
  const first = order[0] ?? 1;
  const half = nodes >> 1;
  switch (shape) {
    case "isolate":
      return { shape, cuts: cutBetween([first], order.slice(1)) };
    case "halves":
      return { shape, cuts: cutBetween(order.slice(0, half), order.slice(half)) };
    case "one-way": {
      const others = order.slice(1);
      const dropsInbound = prng.chance(0.5); // it can send but not receive, or receive but not send
      return { shape, cuts: others.map((other): [number, number] => (dropsInbound ? [other, first] : [first, other])) };
    }
    case "bridge": // two nodes allow no bridge: the slice is empty, and nothing is cut
      return { shape, cuts: cutBetween(order.slice(1, 1 + half), order.slice(1 + half)) };
    case "link":
      return { shape, cuts: cutBetween([first], order.slice(1, 2)) };
  }
}

function cutBetween(left: readonly number[], right: readonly number[]): (readonly [number, number])[] {
  const cuts: (readonly [number, number])[] = [];
  for (const a of left) for (const b of right) cuts.push([a, b], [b, a]);
  return cuts;
}
