/** The memory budget of anonymous DeleteObjects requests. `access.test.ts` has it over real sockets. */
import { expect, test } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { type DeleteRules, deleteObjects } from "./delete-operation.ts";
import type { S3Context, S3Request } from "./s3-request.ts";

const KIB = 1024;

/** Sends a body that is no XML, and ends it after `beforeEnd`. Resolves with the error. */
function send(bytes: number, beforeEnd: () => Promise<void> | void = () => undefined): Promise<unknown> {
  const parts: Uint8Array[] = [Buffer.alloc(bytes, "x")];
  const next = async (): Promise<Uint8Array | undefined> => {
    if (parts.length === 0) await beforeEnd();
    return parts.pop();
  };
  const request = { caller: { type: "anonymous" }, headers: { "content-length": String(bytes) }, body: { next } };
  // A malformed request uses nothing else.
  const [context, rules] = [{ kernels: nodeKernels } as S3Context, {} as DeleteRules];
  return deleteObjects(context, request as unknown as S3Request, rules).catch((error: unknown) => error);
}

test("stalled bodies that use up the budget do not block a request of an ordinary size", async () => {
  const stall = Promise.withResolvers<void>();
  const stalled = [6144, 6144, 6144, 6144, 640].map((size) => send(size * KIB, () => stall.promise));
  await new Promise((resolve) => setImmediate(resolve));
  expect(await send(128 * KIB + 1)).toMatchObject({ code: "SlowDown" });
  expect(await send(128 * KIB)).toMatchObject({ code: "MalformedXML" });
  stall.resolve();
  await Promise.all(stalled);
  expect(await send(6144 * KIB)).toMatchObject({ code: "MalformedXML" });
});
