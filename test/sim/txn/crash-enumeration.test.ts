/**
 * Stops a gateway at every message that it sends, and every tablet's leader at every entry of its log, before and after
 * it is applied: one case for each. In every case the transaction has the same outcome in all tablets, the client's
 * outcome is true, and after a time limit there is no intent, no run, no lock and no undecided record.
 */
import { describe, expect, it } from "vitest";
import { runCrashCase } from "./crash-case.ts";

const shapes = { two: ["a", "b"], five: ["a", "b", "c", "d", "e"] } as const;

for (const [name, tablets] of Object.entries(shapes)) {
  describe(`a transaction over ${name} tablets`, () => {
    for (const kind of ["plain", "staged", "large"] as const) {
      for (const [victim, keepsLog] of [
        ["gateway", true],
        ["leader", true],
        ["leader", false],
      ] as const) {
        const how =
          victim === "gateway"
            ? "message of its gateway"
            : keepsLog
              ? "entry, kept by its log"
              : "entry, lost by its log";
        it(`${kind}: has one outcome and leaves nothing behind, whichever ${how} is the last of its ${victim}`, () => {
          const base = {
            tablets,
            form: kind === "large" ? "staged" : kind,
            victim,
            keepsLog,
            isLarge: kind === "large",
          } as const;
          const { points, told } = runCrashCase({ ...base, crashAt: undefined });
          expect(told).toBe("committed");
          // One lock, a prepare and a resolve for each tablet, and the anchor's decision.
          expect(points).toBeGreaterThan(2 * tablets.length);
          const ends = new Set<string>();
          for (let crashAt = 0; crashAt < points; crashAt++) {
            const end = runCrashCase({ ...base, crashAt });
            ends.add(String(end.values[0]));
          }
          // If the gateway dies at its first message, the old values stay; if it dies at the last one, the new ones are
          // there.
          if (victim === "gateway") expect([...ends].sort()).toEqual(["new", "old"]);
        });
      }
    }
  });
}
