/**
 * `npm run release`: builds the tarball of a release and verifies it. It publishes nothing; the last line is the
 * command that does.
 *
 * It requires a clean work tree and a changelog section for the version, runs publint on the tarball, and runs the
 * tests that install the package into an empty project and execute the code of the README and the guides.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { root } from "./lib/repository.ts";

function fail(reason: string): never {
  process.stderr.write(`Cannot release: ${reason}. Nothing was published\n`);
  process.exit(1);
}

function run(command: string, ...args: readonly string[]): void {
  process.stdout.write(`\n$ ${command} ${args.join(" ")}\n`);
  if (spawnSync(command, args, { cwd: root, stdio: "inherit" }).status !== 0) fail(`${command} failed`);
}

const read = (path: string): string => readFileSync(join(root, path), "utf8");
const { name, version } = JSON.parse(read("package.json")) as { readonly name: string; readonly version: string };
const tarball = `${name}-${version}.tgz`;

if (execFileSync("git", ["status", "--porcelain"], { cwd: root }).length > 0)
  fail("the work tree has uncommitted changes; commit them first");
const hasSection = read("CHANGELOG.md")
  .split("\n")
  .some((line) => line === `## ${version}` || line.startsWith(`## ${version} `));
if (!hasSection) fail(`CHANGELOG.md has no section for ${version}`);

rmSync(join(root, "dist"), { recursive: true, force: true }); // tsc keeps the output of deleted sources
run("npm", "pack", "--silent");
run("publint", "run", tarball, "--strict");
run("vitest", "run", "--project", "e2e", "test/e2e/package");
process.stdout.write(`\n${tarball} is verified. To publish it: npm publish ${tarball}\n`);
