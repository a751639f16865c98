/**
 * Garbage collection in a simulated cluster, as `node/tablets/gc-controller.ts` does it on nodes: the real thresholds,
 * sent to the tablets of a possibly stale map.
 */
import type { GroupId } from "../../base/ids.ts";
import type { Prng } from "../../base/prng.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { RunReader } from "../../keyspace/runs/provisional-run.ts";
import { GcSafePoint, type GcThresholds, NO_THRESHOLDS, type SettledKeys } from "../gc-safe-point.ts";
import { CachedMap, type WorldDirectory } from "./world-directory.ts";

/** The part of `txn-world.ts` that the collector uses. */
interface CollectedWorld {
  readonly prng: Prng;
  readonly nowMs: number;
  readonly directory: WorldDirectory;
  readonly tablets: readonly CollectedTablet[];
  oracle(): Timestamp;
  after(delayMs: number, run: () => void): void;
  message(deliver: () => void, canDuplicate: boolean): void;
}

interface CollectedTablet {
  readonly tablet: GroupId;
  readonly state: RunReader;
  collect(thresholds: GcThresholds, onResponses: (response: SettledKeys) => void): void;
}

/** Rounds per retention period of old versions. */
const ROUNDS = 2;
/** Time for a log entry and its messages. Later responses are lost. */
const ROUND_TRIP_MS = 50;
/** The chance, in each round, that another node takes over. */
const TAKEOVER = 0.03;

export class WorldCollector {
  readonly #world: CollectedWorld;
  readonly #historyMs: number;
  readonly #map: CachedMap;
  #safePoint: GcSafePoint;

  constructor(world: CollectedWorld, historyMs: number) {
    this.#world = world;
    this.#historyMs = historyMs;
    this.#map = new CachedMap(world.directory);
    this.#safePoint = new GcSafePoint(historyMs);
    this.#wait();
  }

  #wait(): void {
    this.#world.after(this.#historyMs / ROUNDS, () => this.#collect());
  }

  #collect(): void {
    const world = this.#world;
    if (world.prng.chance(TAKEOVER)) this.#safePoint = new GcSafePoint(this.#historyMs);
    const thresholds = this.#safePoint.next(world.oracle(), world.nowMs) ?? NO_THRESHOLDS;
    // Without runs such a round has no effect.
    if (thresholds === NO_THRESHOLDS && world.tablets.every(({ state }) => state.runs.length === 0))
      return this.#wait();
    const responses: SettledKeys[] = [];
    this.#map.renew();
    for (const { tablet } of this.#map.descriptors) {
      const target = world.tablets.find((each) => each.tablet === tablet);
      world.message(() => {
        target?.collect(thresholds, (response) => world.message(() => responses.push(response), true));
      }, true);
    }
    world.after(ROUND_TRIP_MS, () => {
      this.#safePoint.onResponses(responses);
      this.#wait();
    });
  }
}
