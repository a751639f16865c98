/** Selects the files that `npm run check` checks, and the tests closest to them. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join, posix } from "node:path";
import { importsOf } from "../../test/repository/lib/reach.ts";
import type { Tree } from "../../test/repository/lib/tree.ts";
import { hasNeeds, projectOf } from "../../test/tiers.ts";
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

/** A module that no test imports directly gets at most this many tests. */
const INDIRECT_TESTS_MAX = 3;
/** The scripts of `test/sql/statements`, which are the tests of most of `src/sql/`. */
const SQL_SCRIPTS = "src/sql/session/statements.test.ts";

/**
 * Returns a function that selects the tests of one changed file in `tree`: the test with its name, whatever its tier,
 * and otherwise the tests that reach it by the fewest imports. A test that starts processes, runs seeds or needs a
 * system package is selected only if no other reaches the module. A changed test selects itself.
 */
export function testSelector(tree: Tree): (changed: string) => readonly string[] {
  const importers = new Map<string, string[]>();
  for (const [path, text] of tree) {
    if (!/\.tsx?$/.test(path)) continue;
    for (const module of importsOf(path, text)) importers.set(module, [...(importers.get(module) ?? []), path]);
  }
  const tests = [...tree].filter(([path]) => path.endsWith(".test.ts"));
  const all = new Set(tests.map(([path]) => path));
  const runnable = new Set(tests.filter(([, text]) => !hasNeeds(text)).map(([path]) => path));
  const cheap = new Set([...runnable].filter((path) => !["sim", "e2e"].includes(projectOf(path))));

  const nearest = (module: string, candidates: ReadonlySet<string>): readonly string[] | undefined => {
    const seen = new Set([module]);
    for (let level = [module], depth = 1; level.length > 0; depth++) {
      level = [...new Set(level.flatMap((path) => importers.get(path) ?? []))].filter((path) => !seen.has(path));
      for (const path of level) seen.add(path);
      const found = level.filter((path) => candidates.has(path));
      if (found.length === 0) continue;
      const distance = (test: string): number => posix.relative(posix.dirname(module), test).split("/").length;
      return depth === 1 ? found : found.sort((a, b) => distance(a) - distance(b)).slice(0, INDIRECT_TESTS_MAX);
    }
    return undefined;
  };

  return (path) => {
    if (all.has(path)) return runnable.has(path) ? [path] : [];
    const own = path.replace(/\.tsx?$/, ".test.ts");
    const closest = runnable.has(own) ? [own] : (nearest(path, cheap) ?? nearest(path, runnable) ?? nearest(path, all));
    return [...(closest ?? []), ...(/^(?:src\/sql\/.*\.ts$|test\/sql\/statements\/)/.test(path) ? [SQL_SCRIPTS] : [])];
  };
}
