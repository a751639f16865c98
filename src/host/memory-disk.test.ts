import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MemoryDisk } from "./memory-disk.ts";

const position = fc.nat({ max: 40 });
const step = fc.oneof(
  fc.record({
    type: fc.constant("write" as const),
    at: position,
    parts: fc.array(fc.uint8Array({ maxLength: 12 }), { maxLength: 3 }),
  }),
  fc.record({ type: fc.constant("truncate" as const), at: position }),
  fc.record({ type: fc.constant("read" as const), at: position, size: position }),
);

test("a file has the bytes that were written, and zeros between them, whatever its pages are, and so has its copy", async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 9 }),
      fc.array(step, { size: "max", maxLength: 60 }),
      async (pageBytes, steps) => {
        const disk = new MemoryDisk({ pageBytes });
        const file = await disk.open("a", { create: true });
        if (file === undefined) throw new Error("not created");
        let model: number[] = [];
        for (const one of steps) {
          if (one.type === "write") {
            await file.write(one.parts, one.at);
            const bytes = one.parts.flatMap((part) => [...part]);
            if (bytes.length > 0) while (model.length < one.at) model.push(0);
            model.splice(one.at, bytes.length, ...bytes);
          } else if (one.type === "truncate") {
            await file.truncate(one.at);
            model = Array.from({ length: one.at }, (_, i) => model[i] ?? 0);
          } else {
            const target = new Uint8Array(one.size).fill(255);
            const count = await file.read(target, one.at);
            expect([...target.subarray(0, count)]).toEqual(model.slice(one.at, one.at + one.size));
          }
          expect(await file.length()).toBe(model.length);
        }
        const copy = await new MemoryDisk({ pageBytes: 4, files: disk.contents() }).open("a", { create: false });
        await file.write([new Uint8Array(100).fill(7)], 0);
        const copied = new Uint8Array(100);
        expect([...copied.subarray(0, await copy?.read(copied, 0))]).toEqual(model);
      },
    ),
    { numRuns: 300 },
  );
});
