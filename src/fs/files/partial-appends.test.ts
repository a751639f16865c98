import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { WRITE_BYTES_MAX } from "../inodes/inode-service.ts";
import { type HandleParts, InodeHandle } from "./file-handle.ts";

/** Its first `count` writes succeed. */
function failingAfter(count: number): InodeHandle {
  let writes = 0;
  const write = (): Promise<unknown> =>
    writes++ < count
      ? Promise.resolve({ path: "file", attributes: {} })
      : Promise.reject(new AlthingError("GROUP_NO_LEADER", "no leader"));
  const parts: HandleParts = {
    service: {} as never, // a write needs only the session
    bucket: "box",
    within: (_action, _options, work) => work({}),
    inSession: (work) => work({ write } as never),
  };
  return new InodeHandle(parts, { path: "file" } as never, { reads: false, writes: "anywhere" });
}

test("a failed write is safe to retry unless it has appended a part of its data", async () => {
  const data = new Uint8Array(WRITE_BYTES_MAX + 1);
  await expect(failingAfter(0).appendFile(data)).rejects.toMatchObject({ retry: "safe" });
  await expect(failingAfter(1).pwrite(data, 0)).rejects.toMatchObject({ retry: "safe" });
  await expect(failingAfter(1).appendFile(data)).rejects.toMatchObject({
    code: "OUTCOME_UNKNOWN",
    details: { bytesWritten: WRITE_BYTES_MAX },
    cause: { code: "GROUP_NO_LEADER" },
  });
});
