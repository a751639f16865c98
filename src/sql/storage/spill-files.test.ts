/** A transaction keeps using its shared file after ROLLBACK TO or an exception handler. */
import { expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { userAccount } from "../../base/ledger.ts";
import { MemoryDisk } from "../../host/memory-disk.ts";
import { TemporaryFiles } from "../query/run/temporary-files.ts";
import { SpillFiles } from "./spill-files.ts";

test.each(["the reserve", "a partial write"])("chunks are read correctly after a failure by %s", async (cause) => {
  const disk = new MemoryDisk();
  const open = vi.spyOn(disk, "open");
  const { shared } = new SpillFiles(
    (await TemporaryFiles.open(disk, "spill", 32)).of(userAccount("ada")),
    () => undefined,
  );
  const first = await shared.append(Uint8Array.of(1, 1));
  const file = await (open.mock.results[0]?.value as ReturnType<MemoryDisk["open"]>);
  expect.assert(file !== undefined);
  if (cause === "the reserve") vi.spyOn(disk, "freeBytes").mockResolvedValueOnce(0);
  else {
    vi.spyOn(file, "write").mockImplementationOnce(async (_, at) => {
      await file.write([Uint8Array.of(2)], at);
      throw new AlthingError("DISK_FULL", "No space left on device");
    });
  }
  await expect(shared.append(Uint8Array.of(2, 2, 2))).rejects.toMatchObject({ sqlState: "53100" });
  const second = await shared.append(Uint8Array.of(3, 3, 3, 3));
  expect([...(await shared.read(first)), ...(await shared.read(second))]).toEqual([1, 1, 3, 3, 3, 3]);
  expect(shared.count).toBe(2);
});
