/**
 * `npm run release`: builds and verifies a release in `dist/release`. It publishes nothing, and prints the commands
 * that do. It needs npm's registry, and what `npm run test:full` needs.
 *
 *     npm run release                  everything: about an hour
 *     npm run release -- --no-tiers    without `npm test` and `npm run test:full`, for a commit that has passed CI
 *
 * With `ALTHING_LONG=1`, the shell blocks of the guides and the fixtures of Paxos run too.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { apiPagePath } from "./lib/api-page.ts";
import { filesIn, INSTALLED_BYTES_MAX, INSTALLED_FILES_MAX, sizeOf } from "./lib/installed-size.ts";
import { entryPoints, lowestNode, manifest } from "./lib/manifest.ts";
import { root } from "./lib/repository.ts";

const { name, version } = manifest();
const output = join(root, "dist/release");
const tarballName = `${name}-${version}.tgz`;
const tarball = join(output, tarballName);

const read = (path: string): string => readFileSync(join(root, path), "utf8");
const git = (...args: readonly string[]): string => execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim();
const say = (line: string): void => void process.stdout.write(`${line}\n`);

function fail(reason: string): never {
  process.stderr.write(`Cannot release: ${reason}. Nothing was published\n`);
  process.exit(1);
}

function run([command = "", ...args]: readonly string[], cwd = root, env: Readonly<Record<string, string>> = {}): void {
  say(`\n$ ${command} ${args.join(" ")}`);
  const { status } = spawnSync(command, args, { cwd, env: { ...process.env, ...env }, stdio: "inherit" });
  if (status !== 0) fail(`${command} ${args[0]} failed`);
}

/** Returns the version's section of the changelog, with its heading. */
function checkRepository(): string {
  if (git("status", "--porcelain") !== "") fail("the work tree has uncommitted changes; commit them first");
  if (git("tag", "--list", `v${version}`) !== "") fail(`${version} is already tagged; raise the version`);
  const names = `test/e2e/releases/${version}-api-names.txt`;
  if (!existsSync(join(root, names)) || read(names) !== read(apiPagePath))
    fail(`${names} is missing or out of date; run npm run freeze, and commit its files`);
  const section = read("CHANGELOG.md")
    .split(/^(?=## )/m)
    .find((text) => text.split(/\s/, 2)[1] === version);
  return section ?? fail(`CHANGELOG.md has no section for ${version}`);
}

/** Installs packages into a new, empty project. Returns its directory. */
function install(...packages: readonly string[]): string {
  const project = mkdtempSync(join(tmpdir(), "althing-release-"));
  process.once("exit", () => rmSync(project, { recursive: true, force: true }));
  writeFileSync(join(project, "package.json"), '{"type":"module"}');
  run(["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", ...packages], project);
  return project;
}

function checkSize(project: string): string {
  const { files, bytes } = sizeOf(filesIn(join(project, "node_modules")));
  const size = `${files} files and ${(bytes / 1e6).toFixed(1)} MB on disk`;
  if (files > INSTALLED_FILES_MAX || bytes > INSTALLED_BYTES_MAX) fail(`the package installs ${size}`);
  return size;
}

/** Without `skipLibCheck`, so an error in a published declaration fails. */
function checkTypes(project: string): void {
  const imports = entryPoints().map(({ specifier }, i) => `export * as entry${i} from "${specifier}";\n`);
  writeFileSync(join(project, "entries.ts"), imports.join(""));
  const types = { types: ["node"], typeRoots: [join(root, "node_modules/@types")] };
  const compilerOptions = { module: "nodenext", target: "es2024", strict: true, noEmit: true, ...types };
  writeFileSync(join(project, "tsconfig.json"), JSON.stringify({ compilerOptions, files: ["entries.ts"] }));
  run(["tsc", "-p", project]);
}

function checkOnNode(project: string, nodeVersion: string): void {
  const binaries = `node-${process.platform === "darwin" && process.arch === "arm64" ? "bin-" : ""}${process.platform}-${process.arch}`;
  const isOwn = nodeVersion === process.versions.node;
  const node = isOwn
    ? process.execPath
    : join(install(`${binaries}@${nodeVersion}`), "node_modules", binaries, "bin/node");
  run([node, "--version"]);
  // The real installation. The tests link the dependencies of the repository instead.
  run([node, "entries.ts"], project);
  run([node, `node_modules/${name}/bin/althing.js`, "demo"], project);
  const env = { ALTHING_TEST_NODE: node, ALTHING_TEST_TARBALL: tarball, ALTHING_TEST_BUNDLE: "1" };
  run(["vitest", "run", "--project", "e2e", "test/e2e/package/installed-", "test/e2e/releases"], root, env);
}

const { values } = parseArgs({ options: { tiers: { type: "boolean", default: true } }, allowNegative: true });
const section = checkRepository();
const commit = git("rev-parse", "HEAD");
if (values.tiers) for (const tier of ["test", "test:full"]) run(["npm", "run", tier]);
if (git("diff", "--name-only", commit, "--") !== "") fail("files have changed during the tests; run the command again");

rmSync(output, { recursive: true, force: true });
mkdirSync(output, { recursive: true });
run(["npm", "pack", "--silent", "--pack-destination", output]);
run(["publint", "run", tarball, "--strict"]);
run(["attw", tarball, "--profile", "esm-only", "--format", "table-flipped"]);
const project = install(tarball);
const size = checkSize(project);
checkTypes(project);
const nodeVersions = [`${lowestNode()}.0.0`, process.versions.node];
for (const nodeVersion of nodeVersions) checkOnNode(project, nodeVersion);

const checksum = `${hash("sha256", readFileSync(tarball))}  ${tarballName}`;
const [heading = "", ...changes] = section.trim().split("\n");
const facts = `Built from ${commit}, and tested on Node.js ${nodeVersions.join(" and ")}. It installs ${size}.`;
writeFileSync(join(output, "SHA256SUMS"), `${checksum}\n`);
writeFileSync(join(output, "notes.md"), `${changes.join("\n").trim()}\n\n${facts}\n\n    ${checksum}\n`);

const directory = relative(root, output);
say(`\n${directory}/${tarballName} is verified${values.tiers ? "" : ", without the test tiers"}. ${facts}`);
if (heading.includes("unreleased"))
  say('It is a candidate: replace "unreleased" in CHANGELOG.md with the date, commit, and run this command again.');
say(`Nothing was published. The remaining commands:

  git tag --annotate v${version} --cleanup=whitespace --file ${directory}/notes.md ${commit}
  npm publish ./${directory}/${tarballName}
  git push origin v${version}`);
