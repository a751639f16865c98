import { expect, test } from "vitest";
import { groupId, logIndex, term } from "../../base/ids.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";
import { noopObserver } from "../../ports/observer.ts";
import { VolatileLog } from "./volatile-log.ts";
import type { WalPorts } from "./wal.ts";

async function open(freeBytes: number): Promise<VolatileLog> {
  const clock = { monotonicMs: () => 0, timer: () => ({ cancel: () => undefined }) };
  // The disk has no other method, so any access to a file fails.
  const ports = { clock, observer: noopObserver, disk: { freeBytes: () => Promise.resolve(freeBytes) } };
  const options = { directory: "wal", salt: 1, diskReserveBytes: 100 };
  return (await VolatileLog.open(ports as unknown as WalPorts, options)).wal;
}

test("VolatileLog confirms records in a later microtask, until it is closed", async () => {
  const log = await open(1_000);
  const results: unknown[] = [];
  log.append(groupId(1), [{ index: logIndex(1), term: term(1), body: new Uint8Array(1) } as LogRecord]);
  log.whenDurable((error) => results.push(error?.code));
  expect([results, log.watermark]).toEqual([[], 1]);
  await log.flush();
  await log.close();
  log.whenDurable((error) => results.push(error?.code));
  await expect(log.flush()).rejects.toMatchObject({ code: "CLOSED" });
  expect(results).toEqual([undefined, "CLOSED"]);
});

test("VolatileLog keeps the reserve of memory", async () => {
  const [log, full] = [await open(1_000), await open(99)];
  expect([log.hasSpace, full.hasSpace]).toEqual([true, false]);
  expect([log.takeSpace(800), log.takeSpace(100), log.hasSpaceFor(100, 0)]).toEqual([true, false, true]);
});
