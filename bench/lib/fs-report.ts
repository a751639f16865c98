/** The result of `npm run bench fs`, as data and as a page. */
import { type ErasureResult, renderErasure } from "./erasure-bench.ts";
import type { Hardware } from "./hardware.ts";
import { median } from "./stats.ts";

/** One value for each round. */
export interface SmallResult {
  readonly perSecond: readonly number[];
  /** Microseconds of CPU time for each request, over all server processes. */
  readonly cpuUs: readonly number[];
  readonly p50Ms: readonly number[];
  readonly p99Ms: readonly number[];
}

export interface SystemResult {
  readonly name: string;
  readonly version: string;
  /** By the name of the load. */
  readonly small: Readonly<Record<string, SmallResult>>;
  /** Megabytes a second, one value for each object. */
  readonly large: Readonly<Record<string, readonly number[]>>;
  /** CPU time of all server processes, one value for each object. */
  readonly largeCpuMs: Readonly<Record<string, readonly number[]>>;
}

/** What limits a large PUT, in megabytes a second, and a small GET. */
export interface Ceilings {
  /**
   * As many plain writers as there are copies, each with all bytes. They replace their files, and so get back the pages
   * that they have just freed.
   */
  readonly writers: readonly number[];
  /** The same with new files, as a store has to write them. */
  readonly newFileWriters: readonly number[];
  /** MD5 and SHA-256 on one core. */
  readonly digests: readonly number[];
  /** The writers of new files, while each digest is computed on a thread of its own. */
  readonly digestingWriters: readonly number[];
  /** Of `bare-node.ts`. */
  readonly bareGetsPerSecond: readonly number[];
}

export interface NamesResult {
  readonly keys: number;
  readonly firstPageMs: readonly number[];
  readonly foldersMs: readonly number[];
  readonly keysPerSecond: readonly number[];
  readonly renamedFiles: number;
  readonly renameMs: readonly number[];
}

export interface StreamResult {
  readonly bytes: number;
  /** Resident memory of the largest node, in bytes. */
  readonly before: number;
  readonly writing: number;
  readonly reading: number;
}

export interface MountResult {
  readonly fileBytes: number;
  /** Megabytes a second, one value for each round. */
  readonly write: readonly number[];
  readonly read: readonly number[];
  readonly smallFiles: number;
  /** One value for each round. */
  readonly filesPerSecond: readonly number[];
  readonly statsPerSecond: number;
  /** The peak resident memory of a mount process. */
  readonly peakBytes: number;
}

export interface MountResults {
  /** Althing first. Empty: not measured. */
  readonly mounts: readonly MountResult[];
  /** Of `bare-mount.ts`. */
  readonly bareFilesPerSecond: readonly number[];
}

export interface FsResult extends Ceilings, MountResults {
  readonly date: string;
  readonly hardware: Hardware;
  readonly rounds: number;
  /** Althing first. */
  readonly systems: readonly SystemResult[];
  readonly erasure: ErasureResult | undefined;
  readonly names: NamesResult | undefined;
  readonly stream: StreamResult | undefined;
  readonly lostTerms: number;
  /** Requests that were handled with 500 or 503 and sent again. */
  readonly repeated: number;
}

/** Of a load with small objects, as ratios to SeaweedFS in the same run. */
const smallAims: Readonly<Record<string, { readonly rate: string; readonly cpu: string }>> = {
  PUT: { rate: "≥ 4", cpu: "≤ 0.25" },
  GET: { rate: "≥ 3", cpu: "≤ 0.33" },
};

const whole = (value: number): string => Math.round(value).toLocaleString("en-US");

/** A page in Markdown. */
export function renderFsReport(result: FsResult): string {
  const { hardware: machine, systems, names, stream } = result;
  const titles = systems.map(({ name, version }) => `${name} ${version}`);
  const lines = [
    "# Object storage through S3",
    "",
    `Measured on ${result.date}.`,
    `${machine.cpu}, ${machine.cores} cores shared by all servers and the load generator, ${machine.memoryGiB} GiB, ` +
      `Linux ${machine.kernel}, ${machine.disk}, Node.js ${machine.node}.`,
    "",
    `Three replicas of everything on one machine, medians of ${result.rounds} interleaved rounds. Althing syncs the replicas before it responds, SeaweedFS ` +
      "does not. Compare only figures from the same run; `bench/README.md` says how it is measured and checked.",
    "",
    `| | ${titles.join(" | ")} | Ratio | Target |`,
    `|---|${"--:|".repeat(systems.length + 2)}`,
    ...smallRows(systems),
    ...largeRows(result),
    ...mountRows(result.mounts),
  ];
  const floors = floorRows(result);
  if (floors.length > 0) lines.push("", "| Floor | | Ratio to SeaweedFS |", "|---|--:|--:|", ...floors);
  if (names !== undefined || stream !== undefined) lines.push("", "| Althing alone | | Target |", "|---|--:|--:|");
  if (names !== undefined) {
    const { keys, firstPageMs, foldersMs, keysPerSecond, renamedFiles, renameMs } = names;
    lines.push(
      `| the first 1,000 of ${whole(keys)} keys | ${median(firstPageMs).toFixed(1)} ms | ≤ 20 ms |`,
      `| their 100 folders, by delimiter | ${median(foldersMs).toFixed(1)} ms | ≤ 20 ms |`,
      `| all of them, paginated | ${whole(median(keysPerSecond))} keys/s | ≥ 50,000 keys/s |`,
      `| renaming a folder of ${whole(renamedFiles)} files | ${median(renameMs).toFixed(1)} ms | ≤ 20 ms |`,
    );
  }
  if (stream !== undefined) {
    const { bytes, before, writing, reading } = stream;
    const [idle, put, get] = [before, writing, reading].map((memory) => (memory / 2 ** 20).toFixed(0));
    const what = `memory of the largest node before, while ${(bytes / 1e9).toFixed(1)} GB are written, and while they are read`;
    lines.push(`| ${what} | ${idle}, ${put}, ${get} MiB | flat |`);
  }
  if (result.erasure !== undefined) lines.push("", renderErasure(result.erasure).trimEnd());
  lines.push(
    "",
    `Groups that lost their leader meanwhile: ${result.lostTerms}; requests to Althing that had to be retried: ${result.repeated}; target: none.`,
  );
  return `${lines.join("\n")}\n`;
}

function floorRows(result: FsResult): readonly string[] {
  const [, peer] = result.systems;
  const row = (what: string, values: readonly number[], theirs: readonly number[] = []): readonly string[] => {
    if (values.length === 0) return [];
    const ratio = theirs.length === 0 ? "" : (median(values) / median(theirs)).toFixed(2);
    return [`| ${what} | ${whole(median(values))} | ${ratio} |`];
  };
  const put = (what: string, values: readonly number[]): readonly string[] =>
    row(`PUT of 64 MiB: ${what}, MB/s`, values, peer?.large["PUT"]);
  return [
    ...row("GET of 1 KiB: three bare servers, requests/s", result.bareGetsPerSecond, peer?.small["GET"]?.perSecond),
    ...put("three raw file writers with fsync that replace their files", result.writers),
    ...put("the same with new files", result.newFileWriters),
    ...put("its MD5 and SHA-256 alone, on one core", result.digests),
    ...put("new files and both digests in parallel, without a socket", result.digestingWriters),
    ...row(
      "tar x: a bare mount with two syncs for each file, files/s",
      result.bareFilesPerSecond,
      result.mounts[1]?.filesPerSecond,
    ),
  ];
}

function smallRows(systems: readonly SystemResult[]): readonly string[] {
  const [own, peer] = systems;
  return Object.entries(own?.small ?? {}).flatMap(([load, ours]) => {
    const aim = smallAims[load];
    const theirs = peer?.small[load];
    const row = (what: string, pick: (of: SmallResult) => readonly number[], goal = ""): string => {
      const values = [ours, ...(theirs === undefined ? [] : [theirs])].map((of) => median(pick(of)));
      const [a = 0, b] = values;
      const ratio = b === undefined ? "" : (a / b).toFixed(2);
      return `| ${load} of 1 KiB, 64 connections: ${what} | ${values.map(whole).join(" | ")} | ${ratio} | ${goal} |`;
    };
    return [
      row("requests/s", ({ perSecond }) => perSecond, aim?.rate),
      row("µs of CPU time per request", ({ cpuUs }) => cpuUs, aim?.cpu),
      row("p50, ms", ({ p50Ms }) => p50Ms),
      row("p99, ms", ({ p99Ms }) => p99Ms),
    ];
  });
}

function mountRows(mounts: readonly MountResult[]): readonly string[] {
  const [own] = mounts;
  if (own === undefined) return [];
  const row = (what: string, pick: (of: MountResult) => number, aim: string): string => {
    const values = mounts.map(pick);
    const [a = 0, b] = values;
    return `| mount: ${what} | ${values.map(whole).join(" | ")} | ${b === undefined ? "" : (a / b).toFixed(2)} | ${aim} |`;
  };
  const size = `${own.fileBytes / 2 ** 20} MiB`;
  const large = (): readonly string[] => [
    row(`sequential write of ${size} with fsync, MB/s`, ({ write }) => median(write), "≥ 1"),
    row(`sequential read of ${size}, MB/s`, ({ read }) => median(read), "≥ 1"),
  ];
  const small = (): readonly string[] => [
    row(
      `tar x of ${whole(own.smallFiles)} small files, files/s`,
      ({ filesPerSecond }) => median(filesPerSecond),
      "≥ 0.7",
    ),
    row("cached stat, calls/s", ({ statsPerSecond }) => statsPerSecond, "≥ 20,000/s"),
  ];
  return [
    ...(own.fileBytes > 0 ? large() : []),
    ...(own.smallFiles > 0 ? small() : []),
    row("peak memory of the process, MB", ({ peakBytes }) => peakBytes / 1e6, "≤ 300 MB"),
  ];
}

function largeRows({ systems, writers }: FsResult): readonly string[] {
  const [own, peer] = systems;
  const plain = writers.length === 0 ? Number.NaN : median(writers);
  return Object.entries(own?.large ?? {}).flatMap(([load, ours]) => {
    const rate = median(ours);
    const theirs = peer?.large[load];
    const cells = [rate, ...(theirs === undefined ? [] : [median(theirs)])].map(whole).join(" | ");
    const ratio = theirs === undefined ? "" : (rate / median(theirs)).toFixed(2);
    const aim =
      load === "PUT"
        ? `≥ 0.8 × three raw file writers with fsync: ${(rate / plain).toFixed(2)} × ${whole(plain)}`
        : "≥ 1, and ≥ 600 MB/s";
    const times = systems.map(({ largeCpuMs }) => median(largeCpuMs[load] ?? []));
    const [ownMs = 0, peerMs] = times;
    const cpuRatio = peerMs === undefined ? "" : (ownMs / peerMs).toFixed(2);
    return [
      `| ${load} of 64 MiB, MB/s | ${cells} | ${ratio} | ${aim} |`,
      `| ${load} of 64 MiB, ms of CPU time | ${times.map(whole).join(" | ")} | ${cpuRatio} | |`,
    ];
  });
}
