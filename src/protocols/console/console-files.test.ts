import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test, vi } from "vitest";
import { CONSOLE_PATH, ConsoleFiles } from "./console-files.ts";

test("ConsoleFiles decompresses a file once for all clients that do not accept gzip", async () => {
  const directory = mkdtempSync(join(tmpdir(), "althing-console-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "index.html.gz"), gzipSync("page"));
  const files = new ConsoleFiles(() => Promise.resolve([]), directory);
  const bodyOf = async (): Promise<unknown> => {
    const request = Object.assign(new IncomingMessage(new Socket()), { method: "GET" });
    const response = new ServerResponse(request);
    const end = vi.spyOn(response, "end");
    files.serve(CONSOLE_PATH, request, response);
    await vi.waitFor(() => expect(end).toHaveBeenCalled());
    return end.mock.lastCall?.[0];
  };
  const first = await bodyOf();
  expect(first).toEqual(Buffer.from("page"));
  expect(await bodyOf()).toBe(first);
});
