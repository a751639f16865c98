/** Bugs that make a cluster unavailable although a quorum of its nodes works. */
import type { Mutant } from "./mutant.ts";

export const availabilityMutants: readonly Mutant[] = [
  {
    name: "tunnel-outlives-its-far-half",
    engine: "unit",
    invariant: "relay/no-gaps",
    test: "src/group/peers/relay.test.ts",
    edits: [{ file: "src/group/peers/relay.ts", find: "from.onClose = () => to.close();", replace: "" }],
    why: "a node continues to send into a tunnel that leads nowhere, and is not informed that frames were lost",
  },
  {
    name: "relay-offers-its-target-as-origin",
    engine: "unit",
    invariant: "relay/named-by-the-relay",
    test: "src/group/peers/relay.test.ts",
    edits: [
      { file: "src/group/peers/relay.ts", find: "nodeId(other), from);", replace: "nodeId(other), nodeId(other));" },
    ],
    why: "a relayed connection arrives under a name that its sender chose",
  },
  {
    name: "one-lost-tablet-makes-every-node-unready",
    engine: "unit",
    invariant: "readiness/partial-loss-stays-ready",
    test: "src/node/readiness.test.ts",
    edits: [{ file: "src/node/readiness.ts", find: "2 * lost <= all.length", replace: "lost === 0" }],
    why: "a load balancer removes all nodes although most data is available",
  },
  {
    name: "one-pause-extends-timeouts",
    engine: "unit",
    invariant: "lag/repeated-pauses-extend",
    test: "src/group/lag-monitor.test.ts",
    edits: [{ file: "src/group/lag-monitor.ts", find: "const [, pauseMs = 0] =", replace: "const [pauseMs = 0] =" }],
    why: "after a single garbage collection, a node is slow to replace a leader that really failed",
  },
  {
    name: "own-pause-counts-as-disk-latency",
    engine: "unit",
    invariant: "disk-watchdog/lag-is-not-latency",
    test: "src/group/disk-watchdog.test.ts",
    edits: [{ file: "src/group/disk-watchdog.ts", find: "openMs - lag.pausedWithin(openMs) >", replace: "openMs >" }],
    why: "a leader that was descheduled steps down, and reports a healthy disk as stalled",
  },
  {
    name: "some-grants-after-a-wait-are-not-sent",
    engine: "unit",
    invariant: "row-lock/one-response",
    test: "test/sim/stalls.test.ts",
    edits: [
      {
        file: "src/txn/tablet/row-locks.ts",
        find: "this.#port.respond(id, this.#lockedResponse(request.transaction, request.key));",
        replace: "if (id % 17 !== 0) this.#port.respond(id, this.#lockedResponse(request.transaction, request.key));",
      },
    ],
    why: "a transaction learns of its lock only when it sends the request again, seconds later; no result is wrong",
  },
];
