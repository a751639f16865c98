/**
 * Writes that the file system rejects, many in a row. Up to version 3.5.6 the package wrote the text of such an error
 * past the end of its buffer, and the process aborted some time later, in `malloc` or `free`. The text holds two
 * numbers from an unused part of the stack, so it happened only now and then.
 */
// @slow
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";

const REFUSALS = 500;

const program = (directory: string): string => `
  const { openLmdb } = await import(${JSON.stringify(new URL("./lmdb-native.ts", import.meta.url).href)});
  const store = await openLmdb(${JSON.stringify(directory)});
  let refused = 0;
  for (let i = 0; refused < ${REFUSALS}; i++) {
    try {
      store.transactionSync(() => {
        for (let j = 0; j <= i % 3; j++) store.putSync(Buffer.from("k" + i + "." + j), Buffer.alloc(1000));
      });
    } catch {
      refused++;
    }
  }
  console.log(refused, store.getBinaryFast(Buffer.from("k0.0")) !== undefined);
  await store.close();
`;

test.skipIf(process.platform === "win32")("a process whose file cannot grow continues, and reads what it has", () => {
  const directory = mkdtempSync(join(tmpdir(), "althing-full-"));
  try {
    const node = [process.execPath, "--input-type=module", "--eval", program(directory)];
    const { status, signal, stdout } = spawnSync("bash", ["-c", 'ulimit -f 256 && exec "$@"', "bash", ...node], {
      encoding: "utf8",
      env: { ...process.env, NO_COLOR: "1", FORCE_COLOR: "0" },
    });
    expect({ status, signal, stdout }).toEqual({ status: 0, signal: null, stdout: `${REFUSALS} true\n` });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
