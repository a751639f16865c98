/** Generates importable modules with the WebAssembly code of the kernels, so that no file lookup is needed at run time. */
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { compile } from "watr";
import { root } from "./repository.ts";

/** The paths without an extension. */
export const kernels = [
  "src/mapreduce/kernel/keys",
  "src/formats/parquet/snappy",
  "src/formats/text/csv",
  "src/formats/text/json",
  "src/fs/erasure/galois",
  "src/host/fold",
  "src/sql/extensions/vector-index/vectors",
] as const;

export const kernelCodePath = (kernel: string): string => `${kernel}-code.ts`;

export function kernelCode(kernel: string): string {
  const name = basename(kernel);
  const code = compile(readFileSync(join(root, `${kernel}.wat`), "utf8")).toBase64();
  return [
    `/** Written by scripts/generate.ts from ${name}.wat; a test compares the two. */`,
    `export const ${name}Code: string =`,
    `  "${code}";`,
    "",
  ].join("\n");
}
