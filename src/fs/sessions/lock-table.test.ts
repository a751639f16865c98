/** The lock table against a naive twin, which records the lock of each holder on each byte. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { conflictOf, type HeldLock, withLock, withoutRange } from "./lock-table.ts";

/** The last byte stands for all bytes up to the end of the file. */
const BYTES = 13;

const holderOf = ({ kind, session, owner }: HeldLock): string => `${kind} ${session} ${owner}`;
const bytesOf = ({ from, to = BYTES }: HeldLock): readonly number[] =>
  Array.from({ length: to - from }, (_, i) => from + i);

const locks: fc.Arbitrary<HeldLock> = fc
  .record({
    kind: fc.constantFrom("posix", "posix", "flock"),
    type: fc.constantFrom("read", "write"),
    session: fc.constantFrom("a", "b"),
    owner: fc.constantFrom("1", "ü"),
    from: fc.nat(BYTES - 1),
    length: fc.integer({ min: 1, max: 6 }),
  })
  .map(({ length, ...lock }) => ({ ...lock, pid: 1, ...(lock.from + length < BYTES && { to: lock.from + length }) }));

test("lock-table/exclusion, lock-table/canonical: the table agrees with a map of bytes, and has the fewest ranges", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(3), locks), { maxLength: 40, size: "max" }), (steps) => {
      const twin = new Map<string, (HeldLock["type"] | undefined)[]>();
      let table: readonly HeldLock[] = [];
      for (const [choice, lock] of steps) {
        const own = twin.get(holderOf(lock)) ?? Array.from({ length: BYTES }, () => undefined);
        twin.set(holderOf(lock), own);
        const blockers = [...twin].filter(
          ([holder, types]) =>
            holder.startsWith(lock.kind) &&
            types !== own &&
            bytesOf(lock).some((at) => types[at] === "write" || (types[at] === "read" && lock.type === "write")),
        );
        const conflict = conflictOf(table, lock);
        expect(conflict !== undefined).toBe(blockers.length > 0);
        if (conflict !== undefined) expect(blockers.map(([holder]) => holder)).toContain(holderOf(conflict));
        if (choice > 0 && conflict !== undefined) continue;
        table = choice === 0 ? withoutRange(table, lock) : withLock(table, lock);
        for (const at of bytesOf(lock)) own[at] = choice === 0 ? undefined : lock.type;

        const expected = [...twin].flatMap(([holder, types]) =>
          types.flatMap((type, at) => {
            if (type === undefined || types[at - 1] === type) return [];
            const end = types.findIndex((other, i) => i > at && other !== type);
            return `${holder} ${type} ${at} ${end}`;
          }),
        );
        const found = table.map((held) => `${holderOf(held)} ${held.type} ${held.from} ${held.to ?? -1}`);
        expect(found.sort().join()).toBe(expected.sort().join());
      }
    }),
    { numRuns: 150 },
  );
});
