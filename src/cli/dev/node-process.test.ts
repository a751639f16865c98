import { devNull } from "node:os";
import { expect, onTestFinished, test, vi } from "vitest";
import { NodeProcess } from "./node-process.ts";

test("NodeProcess.stop() sends no signal on Windows, where a process cannot handle one", async () => {
  const command = { file: process.execPath, args: ["--eval", "process.stdin.resume()"] };
  const node = await NodeProcess.spawn(command, { logFile: devNull, onEvent: () => undefined });
  const platform = vi.spyOn(process, "platform", "get").mockReturnValue("win32");
  onTestFinished(() => platform.mockRestore());
  expect(await node.stop(60_000)).toMatchObject({ code: 0, signal: null });
});
