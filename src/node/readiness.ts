/**
 * Whether this node can serve SQL and files, beyond the state of its own meta replica (`AlthingNode.unreadiness`).
 * Source  design/consensus.md#readiness-and-shutdown.
 * Owns    the checks `oracle`, `tablets` and `files` of `readyz`.
 *
 * readiness/proven-by-a-read. The oracle counts as reachable only if the latest linearizable read of the meta group has
 *     succeeded. That takes a leader with a quorum, a path to it, and a replica that has caught up.
 * readiness/partial-loss-stays-ready. A few unavailable tablets make no node unready: they are unavailable
 *     through every node, and a load balancer without backends would take all other tablets away too.
 * readiness/bounded-cost. `checks` never waits. It starts at most one read per `REFRESH_MS`, and visits the tablets at
 *     most as often, and only while a node is unreachable or this is the only one. Without probes, a healthy node does
 *     nothing.
 */
import type { NodeId } from "../base/ids.ts";
import { majority } from "../consensus/quorum/quorum.ts";
import type { GroupHandle } from "../group/handle.ts";
import type { Clock, Timer } from "../ports/clock.ts";

export interface ReadinessCheck {
  readonly name: string;
  readonly isOk: boolean;
  /** Why it failed. With `isOk`: a problem that does not make this node unready. */
  readonly detail?: string;
}

export interface ReadinessSources {
  readonly clock: Clock;
  readonly meta: Pick<GroupHandle<unknown, never, unknown>, "leader" | "onChange" | "whenReadable">;
  /** The nodes that store data, and whether this node is or reaches one of them. */
  readonly nodes: () => readonly NodeId[];
  readonly isReachable: (node: NodeId) => boolean;
  readonly tablets: () => readonly { readonly replicas: readonly NodeId[] }[];
  /** The number of this node's replicas that have lost acknowledged data. */
  readonly damagedReplicas: () => number;
  /** The number of nodes that must store a blob before its write is acknowledged. */
  readonly copiesNeeded: () => number;
}

const REFRESH_MS = 1_000;
const RETRY_MS = 100;

export class Readiness {
  readonly #sources: ReadinessSources;
  readonly #unsubscribe: () => void;
  /** Undefined: the latest read has succeeded. */
  #readFailure: string | undefined = "this node has not caught up with the leader yet";
  #nextReadMs = 0;
  #retry: Timer | undefined;
  #tablets: { readonly check: ReadinessCheck; readonly untilMs: number } | undefined;
  #isClosed = false;

  constructor(sources: ReadinessSources) {
    this.#sources = sources;
    this.#unsubscribe = sources.meta.onChange(() => this.#readIfUnproven());
    this.#readIfUnproven();
  }

  checks(): readonly ReadinessCheck[] {
    const { clock, nodes, isReachable, copiesNeeded } = this.#sources;
    if (clock.monotonicMs() >= this.#nextReadMs) this.#read();
    const all = nodes();
    const reachable = all.filter(isReachable).length;
    const needed = copiesNeeded();
    const files = `a file must be written to ${needed} nodes, and only ${reachable} can be reached`;
    return [
      check("oracle", this.#readFailure),
      reachable === all.length && all.length !== 1 ? check("tablets", undefined) : this.#checkTablets(all.length === 1),
      check("files", reachable < needed ? files : undefined),
    ];
  }

  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#retry?.cancel();
  }

  /** So the first probe after a start or an outage already gets the current state. */
  #readIfUnproven(): void {
    const isReading = this.#nextReadMs === Number.POSITIVE_INFINITY;
    if (this.#readFailure !== undefined && !isReading && this.#sources.meta.leader !== undefined) this.#read();
  }

  /** readiness/proven-by-a-read */
  #read(): void {
    const { clock, meta } = this.#sources;
    this.#nextReadMs = Number.POSITIVE_INFINITY;
    this.#retry?.cancel();
    meta.whenReadable("linearizable", (error) => {
      this.#readFailure = error === undefined ? undefined : `the timestamp oracle is unavailable (${error.message})`;
      this.#nextReadMs = clock.monotonicMs() + REFRESH_MS;
      if (error !== undefined && !this.#isClosed) this.#retry = clock.timer(RETRY_MS, () => this.#readIfUnproven());
    });
  }

  /** readiness/partial-loss-stays-ready. `isAlone`: no other node can repair a replica. */
  #checkTablets(isAlone: boolean): ReadinessCheck {
    const { clock, tablets, isReachable, damagedReplicas } = this.#sources;
    const nowMs = clock.monotonicMs();
    if (this.#tablets !== undefined && nowMs < this.#tablets.untilMs) return this.#tablets.check;
    const all = tablets();
    const cutOff = all.filter(({ replicas }) => replicas.filter(isReachable).length < majority(replicas.length)).length;
    const damaged = isAlone ? damagedReplicas() : 0;
    const lost = Math.max(cutOff, damaged);
    const why = damaged > cutOff ? "the only copy is missing or damaged" : "a majority of the replicas is unreachable";
    const detail = `${why} for ${lost} of ${all.length} tablets`;
    const result = { name: "tablets", isOk: 2 * lost <= all.length, ...(lost === 0 ? {} : { detail }) };
    this.#tablets = { check: result, untilMs: nowMs + REFRESH_MS };
    return result;
  }
}

function check(name: string, failure: string | undefined): ReadinessCheck {
  return failure === undefined ? { name, isOk: true } : { name, isOk: false, detail: failure };
}
