/** `althing/ring`, bundled for a browser, runs without anything of Node.js and without shared memory. */
import { fileURLToPath } from "node:url";
import { createContext, runInContext } from "node:vm";
import { build } from "vite";
import { describe, expect, it } from "vitest";
import { SlotTable } from "./slot-table.ts";
import { someNodes } from "./testing/placements.ts";

async function bundle(): Promise<string> {
  const entry = fileURLToPath(new URL("../ring.ts", import.meta.url));
  const built = await build({
    configFile: false,
    logLevel: "silent",
    build: {
      write: false,
      minify: false,
      lib: { entry, formats: ["iife"], name: "ring" },
    },
  });
  const [output] = Array.isArray(built) ? built : [built];
  if (output === undefined || !("output" in output)) throw new Error("Cannot bundle: the build is in watch mode");
  return output.output.map((chunk) => (chunk.type === "chunk" ? chunk.code : "")).join("\n");
}

const program = `
  delete globalThis.SharedArrayBuffer;
  const table = new ring.SlotTable({ nodes, slots: 64 }).with({ type: "remove", id: "node-3" });
  const again = ring.restorePlacement(table.snapshot());
  JSON.stringify(keys.map((key) => [table.get(key), again.getN(key, 3).join()]));
`;

describe("althing/ring", () => {
  it("gives the same results in a browser as here", async () => {
    const code = await bundle();
    const nodes = someNodes(9, 3);
    const keys = ["a", "user:7", "猫", "0123456789abcdef0123"];
    const context = createContext({ TextEncoder, TextDecoder, nodes, keys });
    const answer = String(runInContext(`${code}\n${program}`, context));
    const table = new SlotTable({ nodes, slots: 64 }).with({ type: "remove", id: "node-3" });
    expect(JSON.parse(answer)).toEqual(keys.map((key) => [table.get(key), table.getN(key, 3).join()]));
    expect(code).not.toMatch(/["']node:|\bimport\b *\(/);
  });
});
