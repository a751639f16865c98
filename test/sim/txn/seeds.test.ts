/**
 * Random runs of the transaction protocol: the real state machines, with a simulated network and simulated logs. Runs
 * of whole nodes are in test/sim.
 */
import { describe, expect } from "vitest";
import { checkListAppend } from "../../../src/sim/checkers/list-append.ts";
import { checkRwRegister } from "../../../src/sim/checkers/rw-register.ts";
import { verdictText } from "../../../src/sim/checkers/txn-verdict.ts";
import { metadataOf } from "../../../src/txn/tablet/transaction-records.ts";
import { sumOf, testSeeds } from "../lib/seeds.ts";
import { runListAppend, runRegister } from "./histories.ts";
import { worldOf } from "./loads.ts";

const seeds = { usual: 12 };
const forms = ["plain", "staged"] as const;

const levelOf = {
  serializable: "strict-serializable",
  "repeatable-read": "snapshot-isolation",
  "read-committed": "read-committed",
} as const;

const SPLITS = ["k1", "k3", "k5", "k8"];

for (const form of forms) {
  describe(`${form} form`, () => {
    for (const level of ["serializable", "repeatable-read", "read-committed"] as const) {
      testSeeds(
        `list-append keeps ${levelOf[level]} at ${level}`,
        { usual: 36 }, // only three runs in ten collect garbage
        (seed) => {
          const world = worldOf({ seed, form, level, splits: SPLITS });
          const history = runListAppend(world, { level, clients: 6, count: 150, forMs: 60_000 });
          world.settle();
          const verdict = checkListAppend(history, { level: levelOf[level] });
          expect(verdict.type, verdictText(verdict)).toBe("ok");
          return {
            committed: history.filter(({ outcome }) => outcome === "committed").length,
            merged: world.merged.done,
            hasGarbage: world.holders().some(({ state }) => metadataOf(state).forgotten > world.startedAt),
          };
        },
        (runs) => {
          expect(sumOf(runs, ({ committed }) => committed)).toBeGreaterThan(runs.length * 40);
          expect(sumOf(runs, ({ merged }) => merged)).toBeGreaterThan(runs.length / 2);
          expect(runs.filter(({ hasGarbage }) => hasGarbage).length).toBeGreaterThan(runs.length / 5);
        },
      );
    }

    testSeeds("rw-register keeps strict serializability at serializable", seeds, (seed) => {
      const world = worldOf({ seed, form, level: "serializable", splits: SPLITS });
      const history = runRegister(world, { level: "serializable", clients: 6, count: 150, forMs: 60_000 });
      world.settle();
      const verdict = checkRwRegister(history, { sources: { linearizableKeys: true } });
      expect(verdict.type, verdictText(verdict)).toBe("ok");
    });
  });
}
