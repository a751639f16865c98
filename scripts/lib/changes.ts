/** Selects the files that `npm run check` checks, and the tests closest to them. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import { root } from "./repository.ts";

/** Existing files that differ from HEAD, new ones included; in a clean working tree, those of the last commit. */
export function changedFiles(): readonly string[] {
  const git = (...args: readonly string[]): readonly string[] =>
    execFileSync("git", [...args, "-z"], { cwd: root, encoding: "utf8" })
      .split("\0")
      .filter((path) => path !== "");
  const uncommitted = [...git("diff", "HEAD", "--name-only"), ...git("ls-files", "--others", "--exclude-standard")];
  const paths = uncommitted.length > 0 ? uncommitted : git("show", "--format=", "--name-only", "--first-parent");
  return paths.filter((path) => existsSync(join(root, path)));
}

/**
 * For each changed module the first of these that exists: the test with its name, the tests that import it, the tests
 * in its directory or in the nearest parent below the top level. A changed test selects itself. `tests` maps each
 * candidate's path to its source.
 */
export function closestTests(changed: readonly string[], tests: ReadonlyMap<string, string>): readonly string[] {
  const paths = [...tests.keys()];
  const imports = (test: string, module: string): boolean =>
    [...(tests.get(test) ?? "").matchAll(/ from "(\.[^"]+)"/g)].some(
      ([, target = ""]) => posix.join(posix.dirname(test), target) === module,
    );
  const inDirectory = (directory: string): readonly string[] => {
    if (!directory.includes("/")) return [];
    const found = paths.filter((test) => posix.dirname(test) === directory);
    return found.length > 0 ? found : inDirectory(posix.dirname(directory));
  };
  const closest = (path: string): readonly string[] => {
    if (path.endsWith(".test.ts")) return tests.has(path) ? [path] : [];
    const own = path.replace(/\.tsx?$/, ".test.ts");
    if (tests.has(own)) return [own];
    const importers = paths.filter((test) => imports(test, path));
    return importers.length > 0 ? importers : inDirectory(posix.dirname(path));
  };
  return [...new Set(changed.filter((path) => /\.tsx?$/.test(path)).flatMap(closest))].sort();
}
