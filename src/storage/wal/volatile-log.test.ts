import { expect, test } from "vitest";
import { groupId, logIndex, term } from "../../base/ids.ts";
import { type LogRecord, RecordKind } from "../../consensus/contract/record.ts";
import { noopObserver } from "../../ports/observer.ts";
import { VolatileLog } from "./volatile-log.ts";
import type { WalPorts } from "./wal.ts";

/** The disk has no other method, so any access to a file fails. */
const diskWith = (freeBytes: number): object => ({ freeBytes: () => Promise.resolve(freeBytes) });

function openOn(disk: object): ReturnType<typeof VolatileLog.open> {
  const clock = { monotonicMs: () => 0, timer: () => ({ cancel: () => undefined }) };
  const options = { directory: "wal", salt: 1, diskReserveBytes: 100 };
  return VolatileLog.open({ clock, observer: noopObserver, disk } as unknown as WalPorts, options);
}

const open = async (freeBytes: number): Promise<VolatileLog> => (await openOn(diskWith(freeBytes))).wal;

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

test("VolatileLog recovers from its disk what is not trimmed or replaced", async () => {
  const disk = diskWith(1_000);
  const { wal } = await openOn(disk);
  const { command, vote, acceptedCommand } = RecordKind;
  const record = (kind: RecordKind, index: number, at = 1): LogRecord =>
    ({ kind, index: logIndex(index), term: term(at) }) as LogRecord;
  wal.append(groupId(1), [record(vote, 0), record(command, 1), record(vote, 0, 2), record(command, 2)]);
  wal.append(groupId(1), [record(command, 3)]);
  wal.trim(groupId(1), logIndex(1), logIndex(2));
  wal.append(groupId(2), [record(acceptedCommand, 1), record(acceptedCommand, 2), record(acceptedCommand, 1, 2)]);
  wal.append(groupId(3), [record(vote, 0)]);
  wal.deleteGroup(groupId(3));
  expect([...(await openOn(disk)).recovery.groups]).toEqual([
    [1, [record(vote, 0, 2), record(command, 2)]],
    [2, [record(acceptedCommand, 2), record(acceptedCommand, 1, 2)]],
  ]);
  expect((await openOn(diskWith(1_000))).recovery.groups.size).toBe(0);
});
