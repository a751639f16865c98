import { expect, it } from "vitest";
import { withDeadline } from "../../ports/deadline.ts";
import { type HandleParts, InodeHandle } from "./file-handle.ts";

it("an aborted write does not store what the caller puts into its buffer afterwards", async () => {
  const queued = Promise.withResolvers<Uint8Array>();
  const write = (_request: unknown, bytes: Uint8Array): Promise<never> => {
    queued.resolve(bytes);
    return Promise.withResolvers<never>().promise;
  };
  const parts: HandleParts = {
    service: {} as never, // a write needs only the session
    bucket: "box",
    within: (action, options, work) =>
      withDeadline({} as never, action, options, (signal) => work(signal === undefined ? {} : { signal })),
    inSession: (work) => work({ write } as never),
  };
  const handle = new InodeHandle(parts, { path: "file" } as never, { reads: false, writes: "anywhere" });
  const [buffer, stop] = [Buffer.from("old"), new AbortController()];
  const written = handle.pwrite(buffer, 0, { signal: stop.signal });
  const bytes = await queued.promise;
  stop.abort();
  await expect(written).rejects.toMatchObject({ code: "ABORTED" });
  buffer.write("new");
  expect(Buffer.from(bytes).toString()).toBe("old");
});
