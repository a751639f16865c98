/** `npm run freeze`: writes the fixtures and the list of public names of the version in `package.json`. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { basename, join, relative } from "node:path";
import { gzipSync } from "node:zlib";
import { apiPagePath } from "../../../scripts/lib/api-page.ts";
import { filesIn } from "../../../scripts/lib/installed-size.ts";
import { manifest } from "../../../scripts/lib/manifest.ts";
import { root } from "../../../scripts/lib/repository.ts";
import { type ConsensusEngine, consensusEngines } from "../../../src/config/node-config.ts";
import { contents } from "./contents.ts";
import {
  althing,
  archiveOf,
  backupKeyFlags,
  type FixtureNode,
  type FixtureRecord,
  namesOf,
  startNode,
  startNodes,
  threeNodes,
} from "./fixture.ts";

const ARCHIVE_BYTES_MAX = 4 * 1024 * 1024;

async function write(node: FixtureNode, { values }: FixtureRecord, isLate: boolean): Promise<void> {
  for (const content of Object.values(contents))
    if ((content.isLate ?? false) === isLate) await content.write(node, values);
}

/** Writes the data directories that `start` opens, and `fixture.json`. `whileStopped` runs before the late contents. */
async function writeData(
  directory: string,
  start: () => Promise<FixtureNode>,
  whileStopped?: () => void,
): Promise<FixtureRecord> {
  mkdirSync(directory, { recursive: true });
  await althing(["encryption", "add-key", join(directory, "master.keys")]);
  const record: FixtureRecord = { contents: Object.keys(contents), values: {} };
  const first = await start();
  await write(first, record, false);
  await first.stop("SIGTERM");
  whileStopped?.();

  const killed = await start();
  await write(killed, record, true);
  await killed.stop("SIGKILL");
  writeFileSync(join(directory, "fixture.json"), JSON.stringify(record, undefined, 2));
  return record;
}

/** Writes the fixture of one engine into `directory`. `work` is for files that are not part of it. */
async function writeFixture(directory: string, work: string, engine: ConsensusEngine): Promise<void> {
  const start = (dir: string): Promise<FixtureNode> => startNode(directory, ["--dir", dir, "--consensus", engine]);
  const data = join(directory, "data");
  // A backup job stores the path of its target, so the backups are taken from a copy.
  const record = await writeData(
    directory,
    () => start(data),
    () => cpSync(data, work, { recursive: true }),
  );

  writeFileSync(join(directory, "backup.key"), randomBytes(32).toString("hex"), { mode: 0o600 });
  const source = await start(work);
  const backup = ["backup", "create", join(directory, "backup"), "--endpoints", source.endpoint];
  await althing([...backup, "--keep-history", "1h", ...backupKeyFlags(directory, engine)]);
  await write(source, record, true);
  await althing([...backup, "--incremental", ...backupKeyFlags(directory, engine)]);
  await source.stop("SIGTERM");
}

/** Throws if a file contains one of `traces`, or if the files lack a format that `contents` is meant to produce. */
function checkFiles(directory: string, traces: readonly string[]): void {
  const files = filesIn(directory);
  for (const file of files) {
    const bytes = readFileSync(file);
    const trace = traces.find((text) => bytes.includes(text));
    if (trace !== undefined) throw new Error(`Cannot freeze: ${relative(directory, file)} contains ${trace}`);
  }
  for (const part of ["/data/wal/", "/data/blobs/", "/engine/segments/", "/backup/"])
    if (!files.some((file) => file.includes(part))) throw new Error(`Cannot freeze: no file was written to ${part}`);
}

async function freeze(version: string): Promise<void> {
  const temporary = mkdtempSync(join(os.tmpdir(), "althing-freeze-"));
  process.once("exit", () => rmSync(temporary, { recursive: true, force: true, maxRetries: 5 }));
  // A shorter host name would also be found in random bytes.
  const traces = [temporary, root, ...(os.hostname().length > 4 ? [os.hostname()] : [])];
  os.hostname = () => "fixture"; // the session of a file handle stores it
  syncBuiltinESMExports();

  const fixtures = join(temporary, "fixtures");
  for (const engine of consensusEngines) await writeFixture(join(fixtures, engine), join(temporary, engine), engine);
  const cluster = join(fixtures, "cluster");
  await writeData(cluster, () => startNodes(cluster, threeNodes(cluster)));
  for (const file of filesIn(fixtures)) if (basename(file).endsWith(".owner")) rmSync(file); // of a lock: host and pid
  checkFiles(fixtures, traces);
  const flags = ["--create", "--sparse", "--owner=0", "--group=0", "--numeric-owner", "--directory", fixtures];
  const tar = execFileSync("tar", [...flags, ...consensusEngines, "cluster"], { maxBuffer: 2 ** 30 });
  const archive = gzipSync(tar, { level: 9 });
  if (archive.length > ARCHIVE_BYTES_MAX) throw new Error(`Cannot freeze: the archive has ${archive.length} bytes`);
  writeFileSync(archiveOf(version), archive);
  copyFileSync(join(root, apiPagePath), namesOf(version));
  for (const file of [archiveOf(version), namesOf(version)])
    process.stdout.write(`${relative(root, file)}: ${Math.round(statSync(file).size / 1024)} KiB\n`);
}

const { version } = manifest();
if (existsSync(archiveOf(version))) {
  process.stderr.write(`Cannot freeze ${version}: its fixtures exist, and are final. Raise the version first\n`);
  process.exit(1);
}
await freeze(version);
