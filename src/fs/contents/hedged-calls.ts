/**
 * Asks several nodes for the same thing until enough have done it. A node that fails or is slow gets a substitute.
 * Source  Dean & Barroso 2013, *The Tail at Scale*, section "Within request short-term adaptations" (hedged requests).
 *
 * H1. It succeeds as soon as `needed` nodes have done it, whatever the others do.
 * H2. It fails as soon as too few nodes are left that can succeed. Each failure asks the next node, so until then none is left out.
 *
 * Example: three owners, of which two are needed. Owner B is dead, and C has a slow disk.
 *     0 ms       A, B and C are asked. B fails at once, so substitute D is asked
 *     9 ms       A has done it
 *     12 ms      D has done it: enough. C may take its time, and somebody has to see to it that B gets its copy
 */
import { Deferred } from "../../base/deferred.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";

export interface HedgedOptions<T> {
  readonly clock: Pick<Clock, "timer">;
  /** In the order in which they are asked. */
  readonly nodes: readonly NodeId[];
  /** So many are asked at once; the others only if those fail or are slow. */
  readonly atOnce: number;
  readonly needed: number;
  /** When so much time has passed without the result, one more node is asked. */
  readonly hedgeMs: number;
  readonly ask: (node: NodeId) => Promise<T>;
}

/** Too few nodes have done it. `reasons` are their errors, in the order in which they came. */
export class TooFewNodes extends Error {
  readonly reasons: readonly unknown[];

  constructor(reasons: readonly unknown[]) {
    super("too few nodes have responded");
    this.reasons = reasons;
  }
}

/** The results of the first `needed` nodes. Fails with `TooFewNodes`. */
export function askUntilEnough<T>(options: HedgedOptions<T>): Promise<readonly T[]> {
  const { clock, nodes, atOnce, needed, hedgeMs, ask } = options;
  const results: T[] = [];
  const reasons: unknown[] = [];
  const enough = new Deferred<readonly T[]>();
  let asked = 0;
  let isOver = false;
  let timer: Timer | undefined;

  const end = (): void => {
    isOver = true;
    timer?.cancel();
  };
  const arm = (): void => {
    timer?.cancel();
    if (isOver || asked >= nodes.length) return;
    timer = clock.timer(hedgeMs, () => {
      askNext();
      arm();
    });
  };
  const failIfHopeless = (): void => {
    if (isOver || nodes.length - reasons.length >= needed) return; // H2
    end();
    enough.reject(new TooFewNodes(reasons));
  };
  const askNext = (): void => {
    const node = nodes[asked];
    if (isOver || node === undefined) return;
    asked++;
    ask(node).then(
      (result) => {
        if (isOver) return;
        results.push(result);
        if (results.length < needed) return;
        end();
        enough.resolve(results); // H1
      },
      (error: unknown) => {
        if (isOver) return;
        reasons.push(error);
        askNext();
        failIfHopeless();
      },
    );
  };

  while (asked < Math.min(atOnce, nodes.length)) askNext();
  arm();
  failIfHopeless();
  return enough.promise;
}
