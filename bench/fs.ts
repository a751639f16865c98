/**
 * `npm run bench fs`: files through S3, on three nodes, compared with SeaweedFS in the same run. See `README.md`.
 * Results go to stdout and `bench/results/`; progress goes to stderr.
 */
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { atExit } from "../test/e2e/lib/at-exit.ts";
import { fuse } from "../test/e2e/lib/faults/machine.ts";
import { type BareSystem, startBareSystem } from "./lib/bare-system.ts";
import { type ErasureResult, measureErasure, renderErasure } from "./lib/erasure-bench.ts";
import {
  type Ceilings,
  type FsResult,
  type MountResults,
  type NamesResult,
  renderFsReport,
  type StreamResult,
  type SystemResult,
} from "./lib/fs-report.ts";
import { hardware, isInMemory } from "./lib/hardware.ts";
import { type MountedSystems, measureMounts } from "./lib/mount-bench.ts";
import { S3Generator } from "./lib/s3-generator.ts";
import { block, type S3Measure, SMALL_OBJECT_BYTES } from "./lib/s3-jobs.ts";
import { type AlthingSystem, cpuMs, lostTerms, type S3System, startAlthing } from "./lib/s3-system.ts";
import { seaweedVersion, startSeaweed } from "./lib/seaweed.ts";

const BUCKET = "bench";
const SMALL = { bytes: SMALL_OBJECT_BYTES, connections: 64, prefix: "süß/", folderObjects: 1_000 };
const LARGE_BYTES = 64 * 2 ** 20;
/** In each round. */
const LARGE_OBJECTS = 3;
const COPIES = 3;
const FOLDERS = 100;
const FILL_CONNECTIONS = 256;
/** Requests are signed for 15 minutes, so many keys are written in several jobs. */
const FILL_REQUESTS = 100_000;
const SAMPLE_MS = 100;

const parts = ["small", "get", "large", "names", "stream", "mount", "unpack", "erasure"] as const;
type Part = (typeof parts)[number];

interface Options {
  readonly parts: readonly Part[];
  readonly rounds: number;
  readonly puts: number;
  readonly smallFiles: number;
  readonly keys: number;
  /** How often the short requests about names are repeated. */
  readonly nameRequests: number;
  readonly streamBytes: number;
  readonly isQuick: boolean;
  readonly folder: string;
  readonly profiles: string | undefined;
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] extends readonly number[] ? number[] : Mutable<T[K]> };

interface Contestant {
  readonly system: S3System;
  readonly small: Record<string, Mutable<SystemResult["small"][string]>>;
  readonly large: Record<string, number[]>;
  readonly largeCpuMs: Record<string, number[]>;
}

/**
 * Runs the benchmark with the arguments of the command line. Fails with a message if a request was not served
 * correctly.
 */
export async function benchFs(args: readonly string[]): Promise<void> {
  const options = parse(args);
  if (isInMemory(options.folder)) {
    throw new Error(
      `Cannot measure in ${options.folder}: it is in memory, where fsync costs nothing. Give --dir on a disk`,
    );
  }
  const folder = mkdtempSync(join(options.folder, "althing-bench-"));
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  const forget = atExit(remove); // an interrupted run would leave up to 60 GB
  const generator = new S3Generator();
  const systems: S3System[] = [];
  try {
    // It has its own cluster, and runs first so that the others do not take CPU time from it.
    const erasure = options.parts.includes("erasure") ? await runErasure(generator, options, folder) : undefined;
    if (erasure !== undefined && options.parts.length === 1) return void process.stdout.write(renderErasure(erasure));
    const own = await startAlthing(subfolder(folder, "althing"), { profiles: options.profiles });
    systems.push(own);
    const version = seaweedVersion();
    const peer = version === undefined ? undefined : await startSeaweed(subfolder(folder, "seaweedfs"), version);
    if (peer === undefined) say("SeaweedFS is not measured: there is no `weed` on the path");
    else systems.push(peer);
    const contestants = systems.map((system): Contestant => ({ system, small: {}, large: {}, largeCpuMs: {} }));
    for (const { system } of contestants) await createBucket(generator, system, BUCKET);

    const bare = await startBareSystem(subfolder(folder, "bare"));
    systems.push(bare);

    const before = own.terms();
    const ceilings = await runRounds(generator, contestants, bare, options, folder);
    const mounts = await runMounts(generator, { own, peer, bare }, options, folder);
    const names = options.parts.includes("names") ? await measureNames(generator, own, options) : undefined;
    const stream = options.parts.includes("stream") ? await measureStream(generator, own, options) : undefined;
    const results = contestants.map(({ system: { name, version: of }, ...measured }) => ({
      name,
      version: of,
      ...measured,
    }));
    const date = new Date().toISOString().slice(0, 10);
    const common = {
      date,
      hardware: hardware(folder),
      erasure,
      rounds: options.rounds,
      lostTerms: lostTerms(before, own.terms()),
      repeated: generator.repeated.get(own.endpoints) ?? 0,
    };
    publish({ ...common, systems: results, ...ceilings, names, stream, ...mounts }, options);
  } finally {
    await generator.close();
    for (const system of systems) await system.close();
    forget();
    remove();
  }
}

async function runMounts(
  generator: S3Generator,
  systems: MountedSystems,
  { parts: measured, rounds, smallFiles, isQuick }: Options,
  folder: string,
): Promise<MountResults> {
  const sizes = {
    fileBytes: measured.includes("mount") ? (isQuick ? 32 : 256) * 2 ** 20 : 0,
    smallFiles: measured.includes("unpack") ? smallFiles : 0,
  };
  const none = { mounts: [], bareFilesPerSecond: [] };
  if (sizes.fileBytes === 0 && sizes.smallFiles === 0) return none;
  if (!fuse.isMet()) {
    say(`The mount is not measured: it needs ${fuse.name}`);
    return none;
  }
  await createBucket(generator, systems.own, "mounted");
  return await measureMounts(systems, {
    bucket: "mounted",
    folder: subfolder(folder, "mounts"),
    rounds,
    ...sizes,
    say,
  });
}

async function createBucket(generator: S3Generator, { endpoints, key }: S3System, bucket: string): Promise<void> {
  await generator.run({ type: "text", method: "PUT", endpoints, key, bucket, query: {} });
}

/**
 * Round 0 is a warm-up and does not count, because code is still being compiled. In every second round the other system
 * goes first. Returns the floors.
 */
async function runRounds(
  generator: S3Generator,
  contestants: readonly Contestant[],
  bare: BareSystem,
  options: Options,
  folder: string,
): Promise<Ceilings> {
  const ceilings: Mutable<Omit<Ceilings, "bareGetsPerSecond">> = {
    writers: [],
    newFileWriters: [],
    digests: [],
    digestingWriters: [],
  };
  const floor: Contestant = { system: bare, small: {}, large: {}, largeCpuMs: {} };
  const writers = { type: "writers", folder, writers: COPIES, bytes: LARGE_BYTES } as const;
  const write = async (name: string): Promise<number> =>
    megabytes(LARGE_BYTES, await generator.run({ ...writers, name, isDigested: false }));
  /** This process computes the SHA-256, so that each digest has a core. */
  const writeAndDigest = async (name: string): Promise<number> => {
    let beganMs = 0;
    await generator.run({ ...writers, name, isDigested: true }, () => {
      beganMs = performance.now();
      setImmediate(() => digestLarge("sha256"));
    });
    return LARGE_BYTES / 1e3 / (performance.now() - beganMs);
  };
  for (let round = 0; round <= options.rounds; round++) {
    const order = round % 2 === 0 ? contestants : contestants.toReversed();
    if (options.parts.includes("small") || options.parts.includes("get")) {
      const writes = round === 0 || options.parts.includes("small");
      for (const method of writes ? (["PUT", "GET"] as const) : (["GET"] as const)) {
        for (const contestant of order) await measureSmall(generator, contestant, options, round, method);
      }
      await measureSmall(generator, floor, options, round, "GET");
    }
    if (!options.parts.includes("large")) continue;
    for (let i = 0; i < LARGE_OBJECTS; i++) {
      const replacing = await write("plain");
      if (round > 0) {
        ceilings.writers.push(replacing);
        ceilings.newFileWriters.push(await write(`plain-${round}-${i}`));
        ceilings.digests.push(digestRate());
        ceilings.digestingWriters.push(await writeAndDigest(`digested-${round}-${i}`));
      }
      for (const method of ["PUT", "GET"] as const) {
        for (const contestant of order) await measureLarge(generator, contestant, round, method, `groß-${round}-${i}`);
      }
    }
  }
  return { ...ceilings, bareGetsPerSecond: floor.small["GET"]?.perSecond ?? [] };
}

function runErasure(generator: S3Generator, { rounds, isQuick }: Options, folder: string): Promise<ErasureResult> {
  const sizes = isQuick ? { objects: 2, objectBytes: LARGE_BYTES / 4 } : { objects: 4, objectBytes: LARGE_BYTES };
  return measureErasure(generator, { folder: subfolder(folder, "erasure"), rounds, ...sizes, say });
}

function digestLarge(algorithm: string): void {
  const hash = createHash(algorithm);
  for (let at = 0; at < LARGE_BYTES; at += block.length) hash.update(block);
}

/** Megabytes in a second of CPU time, for the ETag and the signature of a large PUT. */
function digestRate(): number {
  const before = process.cpuUsage();
  digestLarge("md5");
  digestLarge("sha256");
  const { user, system } = process.cpuUsage(before);
  return LARGE_BYTES / (user + system);
}

async function measureSmall(
  generator: S3Generator,
  { system, small }: Contestant,
  { puts, parts: measured }: Options,
  round: number,
  method: "PUT" | "GET",
): Promise<void> {
  const { endpoints, key } = system;
  const requests = method === "PUT" ? puts : 2 * puts;
  const first = measured.includes("small") ? round * puts : 0;
  let cpuBefore = 0;
  const measure = await generator.run(
    { type: "small", method, endpoints, key, bucket: BUCKET, ...SMALL, requests, first, objects: puts },
    () => {
      cpuBefore = cpuMs(system);
    },
  );
  const cpuUs = ((cpuMs(system) - cpuBefore) / requests) * 1_000;
  const perSecond = (requests / measure.ms) * 1_000;
  say(`round ${round} ${system.name}: ${method} of 1 KiB: ${perSecond.toFixed(0)}/s, ${cpuUs.toFixed(0)} µs each`);
  if (round === 0) return;
  const all = (small[method] ??= { perSecond: [], cpuUs: [], p50Ms: [], p99Ms: [] });
  all.perSecond.push(perSecond);
  all.cpuUs.push(cpuUs);
  all.p50Ms.push(measure.p50Ms);
  all.p99Ms.push(measure.p99Ms);
}

async function measureLarge(
  generator: S3Generator,
  { system, large, largeCpuMs }: Contestant,
  round: number,
  method: "PUT" | "GET",
  name: string,
): Promise<void> {
  const { endpoints, key } = system;
  const job = { type: "large", method, endpoints, key, bucket: BUCKET, name, bytes: LARGE_BYTES } as const;
  let cpuBefore = 0;
  const measure = await generator.run({ ...job, isDigested: true }, () => {
    cpuBefore = cpuMs(system);
  });
  const rate = megabytes(LARGE_BYTES, measure);
  say(`round ${round} ${system.name}: ${method} of 64 MiB: ${rate.toFixed(0)} MB/s`);
  if (round === 0) return;
  (large[method] ??= []).push(rate);
  (largeCpuMs[method] ??= []).push(cpuMs(system) - cpuBefore);
}

const megabytes = (bytes: number, { ms }: S3Measure): number => bytes / 1e3 / ms;

/** Lists many keys, and renames a folder. The aims are times, so SeaweedFS does not have to do the same. */
async function measureNames(generator: S3Generator, system: AlthingSystem, options: Options): Promise<NamesResult> {
  const { keys } = options;
  const renamedFiles = Math.ceil(keys / 10);
  await fill(generator, system, { bucket: "names", count: keys, folderObjects: Math.ceil(keys / FOLDERS) });
  await fill(generator, system, { bucket: "renames", count: renamedFiles, folderObjects: renamedFiles });

  const firstPageMs: number[] = [];
  const foldersMs: number[] = [];
  const renameMs: number[] = [];
  for (let i = 0; i < options.nameRequests; i++) {
    const first = await list(generator, system, "names", {});
    if (first.keys !== Math.min(keys, 1_000)) throw new Error(`Cannot use the run: a page has ${first.keys} keys`);
    firstPageMs.push(first.ms);
    const folders = await list(generator, system, "names", { delimiter: "/" });
    if (folders.prefixes !== FOLDERS) throw new Error(`Cannot use the run: there are ${folders.prefixes} folders`);
    foldersMs.push(folders.ms);
    const [from, to] = i % 2 === 0 ? ["0000/", "süß/"] : ["süß/", "0000/"];
    const beganMs = performance.now();
    await system.call("files/rename", { from: `renames/${from}`, to: `renames/${to}` });
    renameMs.push(performance.now() - beganMs);
    const old = await list(generator, system, "renames", { prefix: from });
    const renamed = await list(generator, system, "renames", { prefix: to });
    if (old.keys !== 0 || renamed.keys !== Math.min(renamedFiles, 1_000)) {
      throw new Error(`Cannot use the run: ${old.keys} files are left in ${from}, and ${renamed.keys} are in ${to}`);
    }
  }
  const keysPerSecond: number[] = [];
  for (let round = 0; round < options.rounds; round++) keysPerSecond.push(await listAll(generator, system, keys));
  return { keys, firstPageMs, foldersMs, keysPerSecond, renamedFiles, renameMs };
}

async function fill(
  generator: S3Generator,
  system: S3System,
  { bucket, count, folderObjects }: { readonly bucket: string; readonly count: number; readonly folderObjects: number },
): Promise<void> {
  await createBucket(generator, system, bucket);
  const { endpoints, key } = system;
  const keys = { prefix: "", folderObjects, bytes: 16, connections: FILL_CONNECTIONS };
  for (let first = 0; first < count; first += FILL_REQUESTS) {
    const requests = Math.min(FILL_REQUESTS, count - first);
    const job = {
      type: "small",
      method: "PUT",
      endpoints,
      key,
      bucket,
      ...keys,
      requests,
      first,
      objects: count,
    } as const;
    await generator.run(job);
    say(`${first + requests} of ${count} keys are written into the bucket ${bucket}`);
  }
}

interface Page {
  readonly ms: number;
  readonly keys: number;
  readonly prefixes: number;
  readonly next: string | undefined;
}

async function list(
  generator: S3Generator,
  { endpoints, key }: S3System,
  bucket: string,
  query: Readonly<Record<string, string>>,
): Promise<Page> {
  const all = { "list-type": "2", ...query };
  const { ms, text } = await generator.run({ type: "text", method: "GET", endpoints, key, bucket, query: all });
  return {
    ms,
    keys: text.split("<Key>").length - 1,
    prefixes: text.split("<CommonPrefixes>").length - 1,
    next: /<NextContinuationToken>([^<]+)</.exec(text)?.[1],
  };
}

/** Returns the keys a second. */
async function listAll(generator: S3Generator, system: S3System, keys: number): Promise<number> {
  let page = await list(generator, system, "names", {});
  let [found, ms] = [page.keys, page.ms];
  while (page.next !== undefined) {
    page = await list(generator, system, "names", { "continuation-token": page.next });
    found += page.keys;
    ms += page.ms;
  }
  if (found !== keys) throw new Error(`Cannot use the run: ${found} of ${keys} keys were listed`);
  return (found / ms) * 1_000;
}

/** The memory of the nodes while one object that is larger than it goes in and out. */
async function measureStream(
  generator: S3Generator,
  system: S3System,
  { streamBytes: bytes }: Options,
): Promise<StreamResult> {
  const { endpoints, key, processes } = system;
  const largest = (): number => Math.max(...processes.map((process) => process.rssBytes()));
  const peakDuring = async (method: "PUT" | "GET"): Promise<number> => {
    let peak = largest();
    const timer = setInterval(() => {
      peak = Math.max(peak, largest());
    }, SAMPLE_MS);
    const job = { type: "large", method, endpoints, key, bucket: BUCKET, name: "stream", bytes } as const;
    try {
      const rate = megabytes(bytes, await generator.run({ ...job, isDigested: false }));
      say(`${method} of ${bytes} bytes: ${rate.toFixed(0)} MB/s, at most ${(peak / 2 ** 20).toFixed(0)} MiB of memory`);
    } finally {
      clearInterval(timer);
    }
    return peak;
  };
  const before = largest();
  const writing = await peakDuring("PUT");
  return { bytes, before, writing, reading: await peakDuring("GET") };
}

function publish(result: FsResult, { isQuick, parts: measured }: Options): void {
  const page = renderFsReport(result);
  process.stdout.write(page);
  if (isQuick || measured.length < parts.length) {
    say("Not written to bench/results: this was not the whole benchmark");
    return;
  }
  const folder = join(dirname(fileURLToPath(import.meta.url)), "results");
  writeFileSync(join(folder, "fs.json"), `${JSON.stringify(result, undefined, 2)}\n`);
  writeFileSync(join(folder, "fs.md"), page);
  say("Written to bench/results/fs.md and .json");
}

function parse(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      part: { type: "string", multiple: true, default: [...parts] },
      only: { type: "string" },
      rounds: { type: "string" },
      keys: { type: "string" },
      files: { type: "string" },
      quick: { type: "boolean", default: false },
      dir: { type: "string", default: tmpdir() },
      profile: { type: "string" },
    },
  });
  const { quick: isQuick, only, profile } = values;
  const part = only === undefined ? values.part : [only];
  const wrong = part.find((name) => !parts.some((known) => known === name));
  if (wrong !== undefined) throw new Error(`Cannot measure --part ${wrong}: the parts are ${parts.join(", ")}`);
  return {
    parts: parts.filter((name) => part.includes(name)),
    rounds: count("rounds", values.rounds, isQuick ? 1 : 5, 1),
    smallFiles: count("files", values.files, isQuick ? 300 : 10_000, 100),
    puts: isQuick ? 4_000 : 20_000,
    keys: count("keys", values.keys, isQuick ? 20_000 : 1_000_000, FOLDERS),
    nameRequests: isQuick ? 3 : 21,
    streamBytes: isQuick ? 250_000_000 : 5_000_000_000,
    isQuick,
    folder: resolve(values.dir),
    profiles: profile === undefined ? undefined : resolve(profile),
  };
}

function count(flag: string, text: string | undefined, usual: number, least: number): number {
  const value = text === undefined ? usual : Number(text);
  if (Number.isSafeInteger(value) && value >= least) return value;
  throw new Error(`Cannot use --${flag} ${text}: an integer of at least ${least}`);
}

function subfolder(folder: string, name: string): string {
  const own = join(folder, name);
  mkdirSync(own);
  return own;
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
