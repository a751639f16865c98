#!/usr/bin/env -S node --max-semi-space-size=4 --initial-old-space-size=64 --heap-growing-percent=70
// The `althing` command. An installed package runs its bundle. A clone runs its sources, so that `npx althing` never
// runs a stale build. The V8 flags above are explained in src/cli/v8-flags.ts.
import { existsSync } from "node:fs";

// The tsconfig.json files are not published.
if (!existsSync(new URL("../src/cli/tsconfig.json", import.meta.url))) {
  void import("../dist/bundle/main.js");
} else if (typeof process.features.typescript === "string") {
  void import("../src/cli/main.ts");
} else {
  process.stderr.write(
    `error: Cannot run althing from source: Node.js ${process.versions.node} does not run TypeScript. ` +
      "Next: in the clone, run `npm ci`, which installs a current Node.js, and then `npx althing`\n",
  );
  process.exitCode = 1;
}
