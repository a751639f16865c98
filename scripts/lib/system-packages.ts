/** The Debian packages that `npm run test:full` needs. `.ci/run` installs the same list. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "./repository.ts";

export function neededPackages(): readonly string[] {
  return readFileSync(join(root, "test/debian-packages.txt"), "utf8").trim().split("\n");
}

/** Returns the packages that are not installed: all of them on a system without `dpkg-query`. */
export function missingPackages(packages: readonly string[]): readonly string[] {
  const query = spawnSync("dpkg-query", ["-W", "-f", "${Package} ${db:Status-Status}\n", ...packages], {
    encoding: "utf8",
  });
  const lines = new Set(query.error === undefined ? query.stdout.split("\n") : []);
  return packages.filter((name) => !lines.has(`${name} installed`));
}

export function missingPackagesText(missing: readonly string[]): string {
  return [
    `Cannot run the full tests: these Debian packages are missing: ${missing.join(", ")}. No test was run.`,
    "Install them on Debian 12 with:",
    `  sudo apt-get update && sudo apt-get install --no-install-recommends ${missing.join(" ")}`,
    "npm test needs none of them.",
  ].join("\n");
}
