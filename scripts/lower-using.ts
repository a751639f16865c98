/**
 * Lets Node.js 22 run the tests: replaces each source that has a `using` declaration by the compiler's output, as the
 * bundle does for users. It changes the files in place, so it needs a clean checkout. `git restore .` undoes it.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { filesBelow, root } from "./lib/repository.ts";

if (import.meta.main) {
  if (execFileSync("git", ["status", "--porcelain"], { cwd: root }).length > 0)
    throw new Error("Cannot rewrite the sources: the checkout has changes, which would be lost; use a new clone");

  const hasUsing = (path: string): boolean => /\busing \w+ (?:=|of) /.test(readFileSync(join(root, path), "utf8"));
  const files = filesBelow("", (path) => path.endsWith(".ts") && hasUsing(path));
  const output = mkdtempSync(join(tmpdir(), "althing-lowered-"));
  const flags = "--ignoreConfig --noCheck --noResolve --target es2024 --module esnext --verbatimModuleSyntax".split(
    " ",
  );
  execFileSync(join(root, "node_modules/.bin/tsc"), [...flags, "--rootDir", ".", "--outDir", output, ...files], {
    cwd: root,
    stdio: "inherit",
  });
  for (const path of files) copyFileSync(join(output, path.replace(/\.ts$/, ".js")), join(root, path));
  rmSync(output, { recursive: true });
}
