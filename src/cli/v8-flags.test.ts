// @slow
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { nodeV8Flags } from "./v8-flags.ts";

/** Prints at the end of the process which code caches V8 accepts. */
const TELL_TAG = `data:text/javascript,import v8 from "node:v8"; process.on("exit", () => console.log(v8.cachedDataVersionTag()))`;

test("nodeV8Flags: the program loads with the code caches that Node.js brings, which V8 makes with its default flags", () => {
  const main = fileURLToPath(new URL("main.ts", import.meta.url));
  const tag = (...args: readonly string[]): string | undefined =>
    spawnSync(process.execPath, ["--import", TELL_TAG, ...args], { encoding: "utf8" })
      .stdout.trim()
      .split("\n")
      .at(-1);
  const own = tag("--eval", "0");
  expect(own).toMatch(/^\d+$/);
  expect(tag(...nodeV8Flags, main, "--version")).toBe(own);
});

/** Prints the flags of the process that runs the command. */
const TELL_FLAGS = `data:text/javascript,process.on("exit",()=>console.log(process.execArgv.join()))`;

test("nodeV8Flags: the command runs a node with them, unless Node.js was given flags", () => {
  const command = fileURLToPath(new URL("../../bin/althing.js", import.meta.url));
  const env = { ...process.env, NODE_OPTIONS: `--import=${encodeURI(TELL_FLAGS)}` };
  const flags = (...given: readonly string[]): string | undefined =>
    spawnSync(process.execPath, [...given, command, "node", "--help"], { env, encoding: "utf8" })
      .stdout.trim()
      .split("\n")
      .at(-1);
  expect(flags()).toBe(nodeV8Flags.join());
  expect(flags("--max-semi-space-size=32")).toBe("--max-semi-space-size=32");
});

test("setSqlFlags: every function of the kernels is optimized", () => {
  const urlOf = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href);
  const program = `(await import(${urlOf("v8-flags.ts")})).setSqlFlags();
    for (const url of [${["../host/fold", "../fs/erasure/galois", "../sql/extensions/vector-index/vectors"].map((it) => urlOf(`${it}-code.ts`)).join()}]) {
      const [code] = Object.values(await import(url));
      const { exports } = new WebAssembly.Instance(new WebAssembly.Module(Uint8Array.fromBase64(code)));
      console.log(Object.values(exports).every((it) => typeof it !== "function" || %IsTurboFanFunction(it)));
    }`;
  const flags = ["--allow-natives-syntax", "--no-wasm-lazy-compilation", "--input-type=module"];
  const { stdout, stderr } = spawnSync(process.execPath, [...flags, "--eval", program], { encoding: "utf8" });
  expect({ stdout, stderr }).toEqual({ stdout: "true\ntrue\ntrue\n", stderr: "" });
});
