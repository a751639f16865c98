/** Programs for comparisons, from npm, in a directory of the benchmark: they are no dependencies. */
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const INSTALL_MS = 300_000;

/** Returns the version of the first package. */
export function installPackages(folder: string, packages: readonly string[]): string {
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "package.json"), '{ "private": true }\n');
  execFileSync("npm", ["install", "--no-audit", "--no-fund", "--loglevel=error", ...packages], {
    cwd: folder,
    timeout: INSTALL_MS,
    stdio: ["ignore", "ignore", "inherit"],
  });
  const manifest = join(folder, "node_modules", packages[0]?.replace(/(?<=.)@.*/, "") ?? "", "package.json");
  return (createRequire(manifest)(manifest) as { readonly version: string }).version;
}
