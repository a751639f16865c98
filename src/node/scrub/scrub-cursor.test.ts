import { expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { ScrubCursor } from "./scrub-cursor.ts";

test("ScrubCursor resumes an interrupted pass, and begins the next one at 0", async () => {
  const ports = { clock: new ManualClock(), disk: new MemoryDisk() };
  const restart = (): ScrubCursor => new ScrubCursor(ports, "cursor");
  const first = restart();
  expect(await first.begin()).toBe(0);
  await first.advance(3);
  expect(await ports.disk.list("")).toEqual([]); // a short pass writes nothing
  await ports.clock.advance(30_000);
  await first.advance(7);
  const second = restart();
  expect(await second.begin()).toBe(7);
  await second.advance(0);
  expect([await second.begin(), await restart().begin()]).toEqual([0, 0]);
});

test("ScrubCursor begins at 0 if its file cannot be read", async () => {
  const ports = { clock: new ManualClock(), disk: new MemoryDisk() };
  const error = new AlthingError("DISK_FAILED", "Cannot open cursor", { details: { errno: "EIO" } });
  vi.spyOn(ports.disk, "open").mockRejectedValueOnce(error);
  expect(await new ScrubCursor(ports, "cursor").begin()).toBe(0);
});
