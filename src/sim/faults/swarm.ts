/**
 * The environment of a run, drawn from its seed: every seed has a different network, disks and clocks. What one seed
 * omits, another one includes (Groce et al. 2012, "Swarm testing").
 */
import type { Prng } from "../../base/prng.ts";
import { isConnectionFrame } from "../../group/peers/frames.ts";
import { type DiskOptions, defaultDisk } from "../disk/sim-disk.ts";
import { defaultNetwork, type NetworkOptions } from "../network/sim-network.ts";
import { defaultLink } from "../network/topology.ts";
import type { ClockSettings } from "../sim-clock.ts";

/** A LAN, a data centre or slow links. Some seeds add loss, resets, flipped bytes and datagram mode. */
export function drawNetwork(prng: Prng): NetworkOptions {
  const delayMinMs = prng.pick([0.05, 0.1, 0.5, 5]);
  return {
    ...defaultNetwork,
    link: {
      ...defaultLink,
      delayMinMs,
      delayMeanMs: delayMinMs * prng.pick([0.5, 1, 4]),
      lossChance: prng.pick([0, 0, 0.001, 0.01]),
    },
    resetChance: prng.pick([0, 0, 0.0001, 0.001]),
    corruptChance: prng.pick([0, 0, 0, 0.0001]),
    datagram: prng.chance(0.5)
      ? {
          dropChance: prng.pick([0, 0.001, 0.01, 0.05]),
          duplicateChance: prng.pick([0, 0.001, 0.01, 0.05]),
          reorderChance: prng.pick([0, 0.001, 0.01, 0.05]),
          applies: (frame) => !isConnectionFrame(frame),
        }
      : undefined,
    stalledMsMax: prng.pick([500, 3_000, 15_000]),
  };
}

export function drawDisk(prng: Prng): DiskOptions {
  const lostChance = prng.pick([0, 0.2, 0.45, 0.9]);
  return {
    ...defaultDisk,
    syncMinMs: prng.pick([0.05, 0.1, 1]),
    syncMeanMs: prng.pick([0.2, 0.9, 3]),
    scatteredNames: prng.chance(0.5),
    damage: {
      sectorBytes: prng.pick([512, 4_096]),
      lostChance,
      tornChance: prng.pick([0, 0.05, 0.1]),
      garbageChance: prng.pick([0, 0, 0.02]),
    },
  };
}

/** Real quartz clocks drift by about 10 ppm; this allows ten times as much. Wall clocks are wrong by up to an hour. */
export function drawClock(prng: Prng): ClockSettings {
  return {
    driftPpm: Math.floor((prng.unit() * 2 - 1) * 100),
    wallOffsetMs: prng.chance(0.5) ? 0 : Math.floor((prng.unit() * 2 - 1) * 3_600_000),
    timerLatenessMs: prng.pick([0.1, 1, 1, 5]),
  };
}
