/** The mount part of `npm run bench fs`: the same programs on Althing's mount and on SeaweedFS's. */
import { spawnSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { open, statfs, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { inspect } from "node:util";
import { root } from "../../scripts/lib/repository.ts";
import { Semaphore } from "../../src/base/semaphore.ts";
import { builtCommand } from "../../test/e2e/lib/althing-spec.ts";
import { atExit } from "../../test/e2e/lib/at-exit.ts";
import { Mounted } from "../../test/e2e/lib/mount/mounted.ts";
import { NodeProcess } from "../../test/e2e/lib/node-process.ts";
import { runTool } from "../../test/e2e/lib/s3/tools.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { type BareSystem, startBare } from "./bare-system.ts";
import type { MountResult, MountResults } from "./fs-report.ts";
import type { S3System } from "./s3-system.ts";
import type { SeaweedSystem } from "./seaweed.ts";

export interface MountedSystems {
  readonly own: S3System;
  readonly peer: SeaweedSystem | undefined;
  readonly bare: BareSystem;
}

export interface MountOptions {
  readonly bucket: string;
  readonly folder: string;
  readonly rounds: number;
  /** 0: not measured. */
  readonly fileBytes: number;
  /** They are divided among the rounds. 0: not measured. */
  readonly smallFiles: number;
  readonly say: (line: string) => void;
}

interface BenchMount {
  readonly path: string;
  readonly pid: number;
  messages(): string;
  close(): void;
}

const BLOCK_BYTES = 2 ** 20;
const FILES_PER_ARCHIVE = 100;
const VERIFIERS = 16;
const STAT_MS = 2_000;
const FUSE_SUPER_MAGIC = 0x65735546;

/** One result for each system. Each writes through one mount. A second one, with empty caches, reads and verifies. */
export async function measureMounts({ own, peer, bare }: MountedSystems, options: MountOptions): Promise<MountResults> {
  const { folder, bucket, fileBytes, smallFiles, say } = options;
  const archives = await makeArchives(folder, smallFiles);
  const mounts: BenchMount[] = [];
  try {
    const contestants = [];
    for (const system of peer === undefined ? [own] : [own, peer]) {
      const start = async (role: string): Promise<BenchMount> => {
        const path = join(folder, `${system.name}-${role}`);
        const mount = await (system === peer ? mountSeaweed(peer, path) : mountAlthing(own, bucket, path));
        mounts.push(mount);
        return mount;
      };
      const rates = { write: [] as number[], read: [] as number[], filesPerSecond: [] as number[] };
      contestants.push({ name: system.name, writer: await start("writer"), reader: await start("reader"), rates });
    }
    for (let round = 0; round <= options.rounds && fileBytes > 0; round++) {
      const block = randomBytes(BLOCK_BYTES);
      for (const { name, writer, reader, rates } of round % 2 === 0 ? contestants : contestants.toReversed()) {
        const file = `large-${round}`;
        const write = fileBytes / 1e3 / (await timed(() => writeLarge(join(writer.path, file), block, fileBytes)));
        await runTool("sync", []); // so that unsynced data does not slow down the next measurement
        const read = fileBytes / 1e3 / (await timed(() => readLarge(join(reader.path, file), block, fileBytes)));
        say(`round ${round} ${name}: mount: write ${write.toFixed(0)} MB/s, read ${read.toFixed(0)} MB/s`);
        if (round === 0) continue;
        rates.write.push(write);
        rates.read.push(read);
      }
    }
    const bareMount = await mountBare(bare, join(folder, "bare"));
    mounts.push(bareMount);
    const floor = { name: bare.name, writer: bareMount, rates: { filesPerSecond: [] as number[] } };
    const perRound = Math.ceil(archives.length / options.rounds);
    for (let round = 0; round * perRound < archives.length; round++) {
      const some = archives.slice(round * perRound, (round + 1) * perRound);
      for (const { name, writer, rates } of [...(round % 2 === 0 ? contestants : contestants.toReversed()), floor]) {
        const rate = ((some.length * FILES_PER_ARCHIVE) / (await timed(() => unpack(some, writer)))) * 1_000;
        say(`round ${round + 1} ${name}: mount: unpacked ${rate.toFixed(0)} files/s`);
        rates.filesPerSecond.push(rate);
      }
    }
    const results: MountResult[] = [];
    for (const { writer, reader, rates } of contestants) {
      await verify(archives, reader);
      const statsPerSecond = smallFiles === 0 ? 0 : await statRate(join(reader.path, "small-0/0"));
      const peakBytes = Math.max(peakMemory(writer), peakMemory(reader));
      results.push({ ...rates, fileBytes, smallFiles: archives.length * FILES_PER_ARCHIVE, statsPerSecond, peakBytes });
    }
    return { mounts: results, bareFilesPerSecond: floor.rates.filesPerSecond };
  } catch (cause) {
    const messages = mounts.map((mount) => `${mount.path}:\n${mount.messages()}`).join("\n");
    throw new Error(`Cannot measure the mounts: ${inspect(cause)}\n${messages}`, { cause });
  } finally {
    for (const mount of mounts) mount.close();
  }
}

async function mountAlthing({ endpoints }: S3System, bucket: string, path: string): Promise<BenchMount> {
  const program = existsSync(builtCommand(root)) ? builtCommand(root) : undefined;
  const mounted = await Mounted.start(bucket, path, ["--endpoints", endpoints.join(",")], program);
  return { path, pid: mounted.cli.child.pid ?? 0, messages: mounted.cli.stderr, close: () => mounted.destroy() };
}

async function mountSeaweed({ filer }: SeaweedSystem, path: string): Promise<BenchMount> {
  const cache = `${path}-cache`;
  for (const directory of [path, cache]) mkdirSync(directory);
  const flags = [`-filer=${filer}`, "-filer.path=/mounted", `-dir=${path}`, `-cacheDir=${cache}`];
  const args = [`-logdir=${cache}`, "mount", ...flags, `-localSocket=${cache}/socket`];
  const process = new NodeProcess({ file: "weed", args, env: { HOME: cache } }, `${path}.log`);
  process.start();
  const mount = mountOf(process, path);
  await until(
    "the mount of SeaweedFS",
    60_000,
    async () => (await statfs(path)).type === FUSE_SUPER_MAGIC || undefined,
  );
  // The first write makes the master create volumes, and can fail meanwhile.
  const write = (): Promise<void> => writeFile(join(path, "first"), randomBytes(BLOCK_BYTES), { flush: true });
  await until(
    "a write to SeaweedFS",
    60_000,
    () =>
      write().then(
        () => true,
        () => undefined,
      ),
    500,
  );
  return mount;
}

async function mountBare({ node }: BareSystem, path: string): Promise<BenchMount> {
  mkdirSync(path);
  const program = new URL("./bare-mount.ts", import.meta.url);
  return mountOf(await startBare(program, [path, node], `${path}.log`), path);
}

function mountOf(process: NodeProcess, path: string): BenchMount {
  const close = (): void => {
    forget();
    void process.kill();
    spawnSync("umount", ["--force", "--lazy", "--no-canonicalize", path]);
  };
  const forget = atExit(close);
  return { path, pid: process.pid, messages: () => process.logTail(8), close };
}

/** Each archive has one directory with files of 1 to 4 KiB. */
async function makeArchives(folder: string, fileCount: number): Promise<readonly string[]> {
  const archives: string[] = [];
  for (let first = 0; first < fileCount; first += FILES_PER_ARCHIVE) {
    const name = `small-${archives.length}`;
    mkdirSync(join(folder, name));
    for (let i = first; i < first + FILES_PER_ARCHIVE; i++) {
      writeFileSync(join(folder, name, String(i)), randomBytes(1024 + ((i * 977) % 3072)));
    }
    archives.push(join(folder, `${name}.tar`));
    await runTool("tar", ["-C", folder, "-cf", join(folder, `${name}.tar`), name]);
  }
  return archives;
}

async function unpack(archives: readonly string[], { path }: BenchMount): Promise<void> {
  for (const archive of archives) await runTool("tar", ["-C", path, "-xf", archive]);
}

/** Compares only the contents, because SeaweedFS does not keep the times that `tar` sets. */
async function verify(archives: readonly string[], { path }: BenchMount): Promise<void> {
  const slots = new Semaphore(VERIFIERS);
  const sources = archives.map((archive) => archive.slice(0, -".tar".length));
  const compare = (source: string): Promise<string> => runTool("diff", ["-rq", source, join(path, basename(source))]);
  await Promise.all(sources.map((source) => slots.run(() => compare(source))));
}

/** Each block starts with a digest of its offset. */
function stamp(block: Buffer, offset: number): Buffer {
  createHash("md5").update(String(offset)).digest().copy(block);
  return block;
}

async function writeLarge(path: string, block: Buffer, bytes: number): Promise<void> {
  await using file = await open(path, "wx");
  for (let at = 0; at < bytes; at += BLOCK_BYTES) await file.writeFile(stamp(block, at));
  await file.sync();
}

async function readLarge(path: string, block: Buffer, bytes: number): Promise<void> {
  await using file = await open(path);
  const buffer = Buffer.alloc(BLOCK_BYTES);
  for (let at = 0; at < bytes; at += BLOCK_BYTES) {
    const { bytesRead } = await file.read(buffer, 0, BLOCK_BYTES, at);
    if (bytesRead !== BLOCK_BYTES || !buffer.equals(stamp(block, at))) {
      throw new Error(`Cannot use the run: ${path} has wrong bytes at offset ${at}`);
    }
  }
}

/** For longer than the cache timeout, so that it includes revalidations. */
async function statRate(path: string): Promise<number> {
  const script = `let count = 0;
    for (const end = Date.now() + ${STAT_MS}; Date.now() < end; count++) {
      if (fs.statSync(process.argv[1]).size !== 1024) throw new Error("wrong size");
    }
    console.log(String(count));`;
  return (Number(await runTool(process.execPath, ["-e", script, path])) / STAT_MS) * 1_000;
}

const peakMemory = ({ pid }: BenchMount): number =>
  Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024;

async function timed(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return performance.now() - startedMs;
}
