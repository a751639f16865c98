/**
 * Sends the same request to several nodes until enough have succeeded. A node that fails or is slow gets a substitute.
 * Source  Dean & Barroso 2013, *The Tail at Scale*, section "Within request short-term adaptations" (hedged requests).
 *
 * hedge/early-success. It succeeds as soon as `needed` nodes have succeeded, whatever the others do.
 * hedge/early-failure. It fails as soon as too few nodes are left that can succeed. Each failure sends the request to
 *     the next node, so until then none is skipped.
 *
 * Example: three owners, of which two are needed. Owner B is dead, and C has a slow disk.
 *     0 ms       the request goes to A, B and C. B fails immediately, so it also goes to substitute D
 *     9 ms       A succeeds
 *     12 ms      D succeeds, which is enough. C may finish later, and the caller must ensure that B gets its replica
 */
import { Deferred } from "../../base/deferred.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";

export interface HedgedOptions<T, Node = NodeId> {
  readonly clock: Pick<Clock, "timer">;
  /** The nodes, in the order in which they are tried. */
  readonly nodes: readonly Node[];
  /** This many nodes are tried concurrently; the others only if those fail or are slow. */
  readonly concurrency: number;
  readonly needed: number;
  /** After this long without a result, one more node is tried. */
  readonly hedgeMs: number;
  readonly call: (node: Node) => Promise<T>;
}

/** Too few nodes have succeeded. `reasons` are the errors, in arrival order. */
export class TooFewNodes extends Error {
  readonly reasons: readonly unknown[];

  constructor(reasons: readonly unknown[]) {
    super("too few nodes have responded");
    this.reasons = reasons;
  }
}

/** The results of the first `needed` nodes. Fails with `TooFewNodes`. */
export function hedgedCall<T, Node = NodeId>(options: HedgedOptions<T, Node>): Promise<readonly T[]> {
  const { clock, nodes, concurrency, needed, hedgeMs, call } = options;
  const results: T[] = [];
  const reasons: unknown[] = [];
  const outcome = new Deferred<readonly T[]>();
  let calls = 0;
  let isOver = false;
  let timer: Timer | undefined;

  const end = (): void => {
    isOver = true;
    timer?.cancel();
  };
  const arm = (): void => {
    timer?.cancel();
    if (isOver || calls >= nodes.length) return;
    timer = clock.timer(hedgeMs, () => {
      callNext();
      arm();
    });
  };
  const failIfTooFew = (): void => {
    if (isOver || nodes.length - reasons.length >= needed) return; // hedge/early-failure
    end();
    outcome.reject(new TooFewNodes(reasons));
  };
  const callNext = (): void => {
    const node = nodes[calls];
    if (isOver || node === undefined) return;
    calls++;
    call(node).then(
      (result) => {
        if (isOver) return;
        results.push(result);
        if (results.length < needed) return;
        end();
        outcome.resolve(results); // hedge/early-success
      },
      (error: unknown) => {
        if (isOver) return;
        reasons.push(error);
        callNext();
        failIfTooFew();
      },
    );
  };

  while (calls < Math.min(concurrency, nodes.length)) callNext();
  arm();
  failIfTooFew();
  return outcome.promise;
}
