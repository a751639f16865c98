/**
 * Runs without faults. A simulation must tolerate long waits, timeouts and unknown outcomes, because a fault may have
 * caused them. So only a run without faults can detect a lost wake-up that a timeout makes up for.
 *
 * sim/no-stall. In a run without faults, every call of a client ends within `STALL_MS` of virtual time, and none ends
 *     as unavailable, timed out or with an unknown outcome. A split, merge, move or leader transfer is not a fault.
 */
import { AssertionError, assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { defaultLink } from "../../../src/sim/network/topology.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { SimNode } from "../../../src/sim/sim-cluster.ts";
import { runSimulation, type Scenario, type SimulationResult } from "../../../src/sim/simulate.ts";

/** A request between nodes that gets no response is sent again after this time. */
export const STALL_MS = 2_000;

/** Seven has no factor in common with the numbers by which seeds choose engines, sizes and isolation levels. */
export const isFaultFree = (seed: number): boolean => seed % 7 === 0;

/** Codes of `AlthingError`, `SqlError` and `EtcdError`. */
const unavailable: ReadonlySet<string> = new Set([
  ...["GROUP_NO_LEADER", "GROUP_OVERLOADED", "OUTCOME_UNKNOWN", "SESSION_EXPIRED", "TIMEOUT", "TXN_TIMEOUT"],
  ...["CLOSED", "UNREACHABLE", "40003", "57014", "57P01", "57P03", "58000"],
  ...["NO_LEADER", "LEADER_CHANGED", "TIMEOUT_CONNECTION_LOST"],
]);

const isUnavailable = (error: unknown): boolean => error instanceof AlthingError && unavailable.has(error.code);

const watchedClients = new WeakSet<object>();

/** For a call that catches its errors, which would hide them from the check. */
export function checkCaught(client: SimClient<SimNode>, error: unknown): void {
  if (watchedClients.has(client))
    assert(!isUnavailable(error), `sim/no-stall: without a fault, an operation failed with "${String(error)}"`);
}

/** The same for simulations without `SimClient`, whose work has taken `tookMs`. */
export function checkDuration(faults: readonly unknown[], tookMs: number, stallMs = STALL_MS): void {
  assert(
    faults.length > 0 || tookMs <= stallMs,
    `sim/no-stall: without a fault, the work took ${Math.round(tookMs)} ms`,
  );
}

/** Clients work for `BURST_MS` of each period. */
const [PERIOD_MS, BURST_MS] = [3_500, 1_200];

/**
 * How long a client stays silent before its next step. Under steady load the next request would make up for a lost
 * wake-up, so in the seeds without faults all clients pause together, for longer than `STALL_MS`.
 */
export function lullMs(client: SimClient<SimNode>, seed: number, sinceMs: number): number {
  const phaseMs = (client.nowMs - sinceMs) % PERIOD_MS;
  return watchedClients.has(client) && isFaultFree(seed) && phaseMs > BURST_MS ? PERIOD_MS - phaseMs : 0;
}

/** Runs a seed of a simulation: as given, or without faults if `isFaultFree`. */
export function runSeeded<TNode extends SimNode>(
  scenario: Scenario<TNode>,
  stallMs?: number,
): Promise<SimulationResult> {
  return isFaultFree(scenario.seed) ? runWithoutFaults(scenario, stallMs) : runSimulation(scenario);
}

/**
 * Runs a scenario without its faults, on a local network that loses nothing, and checks sim/no-stall. `stallMs` is for
 * loads whose calls wait on purpose.
 */
export function runWithoutFaults<TNode extends SimNode>(
  scenario: Scenario<TNode>,
  stallMs = STALL_MS,
): Promise<SimulationResult> {
  const link = { ...(scenario.network?.link ?? defaultLink), lossChance: 0 };
  const watch: Watch = { stallMs, open: new Set(), isOver: false };
  return runSimulation({
    ...scenario,
    faults: "none",
    network: { ...scenario.network, link, resetChance: 0, corruptChance: 0, datagram: undefined },
    client: async (client) => await scenario.client?.(watched(client, watch)),
    check: async (run) => {
      watch.isOver = true;
      for (const checkAge of watch.open) checkAge();
      await scenario.check?.(run);
    },
  });
}

interface Watch {
  readonly stallMs: number;
  /** For each call that runs in a node: a function that throws if it is overdue. */
  readonly open: Set<() => void>;
  /** The nodes close, which fails a call that was sent late. */
  isOver: boolean;
}

/** Times the work in the node, because some clients give up early on purpose. */
function watched<TNode extends SimNode>(client: SimClient<TNode>, watch: Watch): SimClient<TNode> {
  const { stallMs, open } = watch;
  watchedClients.add(client);
  const call = client.call.bind(client);
  client.call = async (node, run, options) => {
    const [origin, beganMs] = [new Error("The call was made"), client.nowMs];
    const stall = (how: string): AssertionError => {
      const what = `a call to node ${node} ${how} after ${Math.round(client.nowMs - beganMs)} ms`;
      return new AssertionError(`sim/no-stall: without a fault, ${what}\n${origin.stack}`);
    };
    const isLate = (): boolean => client.nowMs - beganMs > stallMs;
    const checkAge = (): void => {
      if (isLate()) throw stall("has not ended");
    };
    const timed: typeof run = async (instance) => {
      open.add(checkAge);
      try {
        const value = await run(instance);
        if (isLate()) throw stall("succeeded");
        return value;
      } catch (error) {
        if (error instanceof AssertionError || watch.isOver || !(isLate() || isUnavailable(error))) throw error;
        throw stall(`failed with "${String(error)}"`);
      } finally {
        open.delete(checkAge);
      }
    };
    const result = await call(node, timed, options);
    if (result.type === "unknown" && (result.why === "died" || isLate()))
      throw stall(`had no response (${result.why})`);
    return result;
  };
  return client;
}
