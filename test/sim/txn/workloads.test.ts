/** Workloads that each show one anomaly, over tablets that are split and lose their leaders. */
import { describe, expect } from "vitest";
import { allFaults } from "../../../src/txn/testing/faults.ts";
import { read, readAll, write } from "../../../src/txn/testing/programs.ts";
import type { Program } from "../../../src/txn/testing/world-gateway.ts";
import type { IsolationLevel } from "../../../src/txn/transaction-service.ts";
import { sumOf, testSeeds } from "../lib/seeds.ts";
import { keepBusy } from "./histories.ts";
import { prepare, runBank, runJournal, runMeters, runNames, worldOf } from "./loads.ts";
import { type Form, forms } from "./rig.ts";

const seeds = { usual: 4, long: 100 };

describe("bank", () => {
  for (const form of forms) {
    for (const level of ["serializable", "repeatable-read", "read-committed"] as const) {
      testSeeds(
        `${form}: every scan finds the same sum, at ${level}`,
        seeds,
        (seed) => runBank({ seed, form, level }),
        (runs) => {
          expect(sumOf(runs, ({ sums }) => sums)).toBeGreaterThan(runs.length * 10);
          expect(sumOf(runs, ({ moved }) => moved)).toBeGreaterThan(runs.length * 10);
        },
      );
    }
  }
});

describe("journal", () => {
  for (const form of forms) {
    testSeeds(
      `${form}: each line has two sides and a number of its own, though there was no row to lock`,
      seeds,
      (seed) => runJournal({ seed, form, level: "serializable" }),
      (runs) => {
        expect(sumOf(runs, ({ lines }) => lines)).toBeGreaterThan(runs.length * 5);
        expect(sumOf(runs, ({ readings }) => readings)).toBeGreaterThan(runs.length * 10);
      },
    );
  }
});

describe("names", () => {
  for (const form of forms) {
    testSeeds(
      `${form}: each name has one owner, at read-committed too`,
      seeds,
      (seed) => runNames({ seed, form, level: "read-committed" }),
      (runs) => {
        expect(sumOf(runs, ({ given }) => given)).toBeGreaterThan(runs.length * 10);
      },
    );
  }
});

describe("meters", () => {
  for (const form of forms) {
    for (const level of ["serializable", "repeatable-read", "read-committed"] as const) {
      const faults = { ...allFaults, leaderLoss: 0.15, deposed: 1 };
      testSeeds(
        `${form}: no client reads less than was reported before, at ${level}`,
        seeds,
        (seed) => runMeters({ seed, form, level, faults }),
        (runs) => {
          expect(sumOf(runs, ({ steps }) => steps)).toBeGreaterThan(runs.length * 10);
          expect(sumOf(runs, ({ readings }) => readings)).toBeGreaterThan(runs.length * 10);
        },
      );
    }
  }
});

/** Two people are on duty. Each goes home if the other one stays. */
function* goHome(me: string, other: string): Program {
  if ((yield* read(me)) !== 1 || (yield* read(other)) !== 1) return "rollback";
  yield* write(me, 0);
  return "commit";
}

describe("write skew", () => {
  const runPairs = (level: IsolationLevel, form: Form, seed: number): number => {
    let both = 0;
    const world = worldOf({ seed, form, level, splits: ["b"] });
    const pairs = 12;
    prepare(
      world,
      Object.fromEntries(
        Array.from({ length: pairs }, (_, i) => [[`a${i}`, 1] as const, [`b${i}`, 1] as const]).flat(),
      ),
    );
    let made = 0;
    keepBusy(world, { clients: 4, count: pairs * 2, forMs: 30_000 }, () => {
      const i = made++;
      const pair = i >> 1;
      const [me, other] = i % 2 === 0 ? [`a${pair}`, `b${pair}`] : [`b${pair}`, `a${pair}`];
      return { program: goHome(me, other), ended: () => {} };
    });
    world.settle();
    let values: readonly unknown[] = [];
    const keys = Array.from({ length: pairs }, (_, i) => [`a${i}`, `b${i}`]).flat();
    world.gateways[1]?.run(
      readAll(keys, (found) => {
        values = found;
      }),
      () => {},
    );
    world.run(world.nowMs + 5_000, () => values.length > 0);
    for (let i = 0; i < values.length; i += 2) if (values[i] === 0 && values[i + 1] === 0) both++;
    return both;
  };

  for (const form of forms) {
    testSeeds(
      `${form}: SERIALIZABLE prevents it; REPEATABLE READ does not, as documented`,
      seeds,
      (seed) => {
        expect(runPairs("serializable", form, seed)).toBe(0);
        return runPairs("repeatable-read", form, seed);
      },
      (anomalies) => expect(Math.max(...anomalies)).toBeGreaterThan(0),
    );
  }
});

describe("causal reverse and long fork", () => {
  for (const form of forms) {
    for (const level of ["serializable", "repeatable-read"] as const) {
      testSeeds(
        `${form}: a reader that sees a write also sees all that were committed before it began, at ${level}`,
        seeds,
        (seed) => {
          let checked = 0;
          const world = worldOf({ seed, form, level, splits: ["k06", "k12", "k18"] });
          const writes: { readonly key: string; readonly begun: number; ended: number }[] = [];
          let moment = 0;
          let made = 0;
          const shown: (readonly unknown[])[] = [];
          const all = Array.from({ length: 24 }, (_, i) => `k${String(i).padStart(2, "0")}`);
          prepare(world, { x: 0 });
          keepBusy(world, { clients: 5, count: 90, forMs: 60_000 }, (client) => {
            const key = all[(made * 7) % all.length];
            if (client < 2 && made < all.length && key !== undefined) {
              made++;
              const entry = { key, begun: moment++, ended: Number.POSITIVE_INFINITY };
              writes.push(entry);
              return {
                program: (function* (): Program {
                  yield* write(key, 1);
                  if (made % 2 === 0) yield* write(`z${key}`, 1); // some over two tablets
                  return "commit";
                })(),
                ended: ({ outcome }) => {
                  if (outcome.type === "committed") entry.ended = moment++;
                },
              };
            }
            let values: readonly unknown[] = [];
            return {
              program: readAll(all, (found) => {
                values = found;
              }),
              ended: ({ outcome }) => {
                if (outcome.type === "committed" && values.length > 0) shown.push(values);
              },
            };
          });
          world.settle();
          const sees = (values: readonly unknown[], key: string): boolean => values[all.indexOf(key)] === 1;
          for (const values of shown) {
            for (const later of writes) {
              if (!sees(values, later.key)) continue;
              for (const before of writes) {
                if (before.ended < later.begun) {
                  checked++;
                  expect(sees(values, before.key), `seed ${seed}: ${later.key} without ${before.key}`).toBe(true);
                }
              }
            }
          }
          // Long fork: of any two snapshots, one must contain the other.
          for (const a of shown) {
            for (const b of shown) {
              const onlyA = all.some((key) => sees(a, key) && !sees(b, key));
              const onlyB = all.some((key) => sees(b, key) && !sees(a, key));
              expect(onlyA && onlyB, `seed ${seed}: two snapshots that fork`).toBe(false);
            }
          }
          return checked;
        },
        (runs) => {
          expect(sumOf(runs, Number)).toBeGreaterThan(runs.length * 20);
        },
      );
    }
  }
});
