/** Generates an importable module with the WebAssembly code for jobs, so that no file lookup is needed at run time. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { compile } from "watr";
import { toBase64 } from "../../src/base/base64.ts";
import { root } from "./repository.ts";

export const kernelCodePath = "src/mapreduce/kernel/keys-code.ts";

export function kernelCode(): string {
  const code = toBase64(compile(readFileSync(join(root, "src/mapreduce/kernel/keys.wat"), "utf8")));
  return [
    "/** Written by scripts/generate.ts from keys.wat; a test compares the two. */",
    "export const keysCode: string =",
    `  "${code}";`,
    "",
  ].join("\n");
}
