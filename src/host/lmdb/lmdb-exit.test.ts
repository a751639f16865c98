/**
 * A process that ends in the middle of a write: after a fault of ours, or because its application calls `process.exit`.
 */
// @slow
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { closeWriteGate, newWriteGate } from "./write-gate.ts";

const url = (name: string): string => JSON.stringify(new URL(name, import.meta.url).href);

/** The write takes a second or so, and the process ends when it has begun. */
const writes = (directory: string): string => `
  const { packBatch } = await import(${url("./lmdb-batch.ts")});
  const { LmdbWriter } = await import(${url("./lmdb-writer.ts")});
  const writer = new LmdbWriter(${JSON.stringify(directory)});
  const writes = Array.from({ length: 30_000 }, (_, i) => ({ type: "put", key: Buffer.from(String(i)), value: new Uint8Array(1000) }));
  await writer.write(packBatch(writes.slice(0, 1)));
  void writer.write(packBatch(writes));
`;
const inThread = (directory: string, end: string): string => `${writes(directory)}; setTimeout(() => { ${end} }, 100);`;

/** As an application with a node in a thread of its own. */
const ofApplication = (directory: string, end: string): string => `
  import { Worker } from "node:worker_threads";
  import { closeWriteGate, newWriteGate } from ${url("./write-gate.ts")};
  const gate = newWriteGate();
  const thread = \`
    const { parentPort, workerData } = require("node:worker_threads");
    (async () => {
      (await import(${url("./write-gate.ts")})).useWriteGate(workerData);
      ${writes(directory)}
      setTimeout(() => parentPort.postMessage("begun"), 100);
    })();\`;
  new Worker(thread, { eval: true, execArgv: [], workerData: gate }).on("message", () => { ${end} });
`;

describe("a process whose writer thread is in the middle of a transaction", () => {
  test.each([
    ["process.exit(3)", inThread, 3],
    ['throw new Error("a fault")', inThread, 1],
    ["process.exit(4)", ofApplication, 4],
    ["void closeWriteGate(gate); process.exit(5)", ofApplication, 5], // while the node is being closed
  ])("ends with %s", async (end, program, code) => {
    const directory = mkdtempSync(join(tmpdir(), "althing-exit-"));
    const child = spawn(process.execPath, ["--input-type=module", "--eval", program(directory, end)], {
      cwd: fileURLToPath(new URL(".", import.meta.url)),
      stdio: "ignore",
    });
    const killing = setTimeout(() => child.kill("SIGKILL"), 40_000);
    try {
      expect(await once(child, "exit")).toEqual([code, null]);
    } finally {
      clearTimeout(killing);
      rmSync(directory, { recursive: true, force: true });
    }
  });
});

test("a process whose writer thread was stopped in the middle of a transaction ends nevertheless", async () => {
  const program = `
    const { newWriteGate } = await import(${url("./write-gate.ts")});
    newWriteGate(200)[0] = 1; // this write never ends
    process.exit(6);`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", program], { stdio: "ignore" });
  expect(await once(child, "exit")).toEqual([null, "SIGKILL"]);
});

test("an application may open and close nodes again and again: nothing of them stays in the process", async () => {
  const before = process.listenerCount("exit");
  for (let i = 0; i < 3; i++) await closeWriteGate(newWriteGate());
  expect(process.listenerCount("exit")).toBe(before);
});
