import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { runInProcess } from "../testing/run-in-process.ts";

test("--timeout ends the listing of a target that does not respond", async () => {
  const silent = createServer((socket) => socket.on("error", () => undefined).resume()).listen(0, "127.0.0.1");
  onTestFinished(() => void silent.close());
  await once(silent, "listening");
  vi.stubEnv("AWS_ENDPOINT_URL", `http://127.0.0.1:${(silent.address() as AddressInfo).port}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const result = await runInProcess(["backup", "list", "s3://backups/all", "--timeout", "200ms"]);
  expect(result).toMatchObject({ code: 8, stderr: expect.stringContaining("timed out after 200 ms") as unknown });
});
