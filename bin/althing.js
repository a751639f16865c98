#!/usr/bin/env node
// The `althing` command. An installed package runs its bundle. A clone runs its sources, so that `npx althing` never
// runs a stale build.
import { existsSync } from "node:fs";

// V8 reads these flags only at its start (src/cli/v8-flags.ts), and BusyBox's `env` cannot pass any. So a node replaces
// its process, which keeps its id and its standard streams. Flags that the user has given to Node.js take precedence.
const nodeV8Flags = ["--max-semi-space-size=4", "--initial-old-space-size=64", "--heap-growing-percent=70"];
const { bun, deno } = process.versions;
const canReplace = process.platform !== "win32" && process.send === undefined && (bun ?? deno) === undefined;
if (process.argv[2] === "node" && process.execArgv.length === 0 && canReplace)
  process.execve?.(process.execPath, [process.execPath, ...nodeV8Flags, ...process.argv.slice(1)], process.env);

// The tsconfig.json files are not published, but Yarn 1 installs all files of a Git repository.
if (import.meta.url.includes("/node_modules/") || !existsSync(new URL("../src/cli/tsconfig.json", import.meta.url))) {
  void import("../dist/bundle/main.js");
} else if (typeof process.features.typescript === "string") {
  void import("../src/cli/main.ts");
} else {
  process.stderr.write(
    `error: Cannot run althing from source: Node.js ${process.versions.node} does not run TypeScript. ` +
      "Next: install a current Node.js from https://nodejs.org\n",
  );
  process.exitCode = 1;
}
