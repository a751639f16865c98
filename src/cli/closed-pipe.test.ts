import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { exitCodes } from "./exit-codes.ts";

const urlOf = (name: string): string => JSON.stringify(new URL(name, import.meta.url).href);

test.each(["EIO", "EPIPE", "ENOSPC"])("a server keeps its exit code if its last line fails with %s", (code) => {
  const script = `
    import { endOnClosedPipe } from ${urlOf("./closed-pipe.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    endOnClosedPipe();
    await runCommand("server", {}, async () => "conflict");
    process.stdout.emit("error", Object.assign(new Error("closed"), { code: "${code}" }));`;
  const { status } = spawnSync(process.execPath, ["--input-type=module", "--eval", script]);
  expect(status).toBe(exitCodes.conflict);
});

test.each([
  ["before", exitCodes.closedPipe],
  ["after", exitCodes.conflict],
])("a one-shot command does not report success if its output is closed %s its end", (when, expected) => {
  const script = `
    import { endOnClosedPipe } from ${urlOf("./closed-pipe.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    endOnClosedPipe();
    const close = () => process.stdout.emit("error", Object.assign(new Error("closed"), { code: "EPIPE" }));
    await runCommand("one-shot", {}, async () => (${when === "before"} && close(), "conflict"));
    close();`;
  expect(spawnSync(process.execPath, ["--input-type=module", "--eval", script]).status).toBe(expected);
});

test("a command that has finished delivers its result although stderr is closed", async () => {
  const script = `
    import { endOnClosedPipe } from ${urlOf("./closed-pipe.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    endOnClosedPipe();
    await runCommand("one-shot", {}, async ({ output }) => output.bytes(Buffer.alloc(2 ** 22), { lineBreak: false }));
    process.stderr.emit("error", Object.assign(new Error("closed"), { code: "EPIPE" }));`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", script]);
  const exit = once(child, "exit");
  expect((await buffer(child.stdout)).length).toBe(2 ** 22);
  expect(await exit).toEqual([0, null]);
});

test("a command fails if a file takes only a part of its last write", () => {
  const directory = mkdtempSync(join(tmpdir(), "althing-output-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const script = `
    import { endOnClosedPipe } from ${urlOf("./closed-pipe.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    endOnClosedPipe();
    await runCommand("one-shot", {}, async ({ output }) => output.line("x".repeat(5_000)));`;
  const node = [process.execPath, "--input-type=module", "--eval", script];
  const result = spawnSync("sh", ["-c", 'ulimit -f 1 && exec "$@" > out', "sh", ...node], { cwd: directory });
  expect([result.status, result.stderr.toString()]).toEqual([exitCodes.failure, expect.stringContaining("EFBIG")]);
});

test.each([
  ['return "completed"', 0, ""],
  ["return", exitCodes.interrupted, ""],
  ['throw new AlthingError("OUTCOME_UNKNOWN", "Cannot tell")', exitCodes.interrupted, "Cannot tell"],
])("after a signal, a command that ends with %s exits with %i", (ending, expected, message) => {
  const script = `
    import { AlthingError } from ${urlOf("../base/errors.ts")};
    import { runCommand } from ${urlOf("./context.ts")};
    await runCommand("one-shot", {}, async () => { process.emit("SIGTERM"); ${ending}; });`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "--eval", script]);
  expect([status, String(stderr)]).toEqual([expected, expect.stringContaining(message)]);
});
