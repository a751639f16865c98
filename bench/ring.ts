/**
 * `npm run bench ring`: compares every placement of `althing/ring` with npm's `hashring` and `consistent-hash`, on the
 * same 100 nodes and the same keys. Each algorithm runs in its own process, so that the compiler's optimisations for
 * one do not slow down another. Each round runs all algorithms in turn, and medians are reported.
 */
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { analyze } from "../src/ring/analyze.ts";
import { Anchor } from "../src/ring/anchor.ts";
import { BoundedLoads } from "../src/ring/bounded-loads.ts";
import { Ring } from "../src/ring/hash-ring.ts";
import { Jump } from "../src/ring/jump.ts";
import { Ketama } from "../src/ring/ketama.ts";
import { hashString, mix } from "../src/ring/key-hash.ts";
import { Maglev } from "../src/ring/maglev.ts";
import { MultiProbe } from "../src/ring/multi-probe.ts";
import type { Placement } from "../src/ring/placement.ts";
import { Rendezvous } from "../src/ring/rendezvous.ts";
import type { NodeSpec } from "../src/ring/ring-node.ts";
import { SlotTable } from "../src/ring/slot-table.ts";
import { hardware } from "./lib/hardware.ts";
import { median } from "./lib/stats.ts";

const NODES = 100;
const KEYS = 2 ** 17;
const HASHES = 2 ** 20;
const LEAVING = `node-${NODES - 1}`;

const even: readonly NodeSpec[] = Array.from({ length: NODES }, (_, i) => ({ id: `node-${i}`, zone: `zone-${i % 5}` }));
/** All zones have the same total weight, so that the zone rule does not prevent exact shares. */
const weighted: readonly NodeSpec[] = even.map((node, i) => ({ ...node, weight: 1 + (Math.floor(i / 5) % 4) }));

const ours: Readonly<Record<string, (nodes: readonly NodeSpec[]) => Placement>> = {
  "SlotTable, 16,384 slots × 3": (nodes) => new SlotTable({ nodes, slots: 16_384, replicas: 3 }),
  "Maglev, 65,537 entries": (nodes) => new Maglev({ nodes }),
  Jump: (nodes) => new Jump({ nodes }),
  "Anchor, capacity 200": (nodes) => new Anchor({ nodes, capacity: 200 }),
  "Ring, 160 points": (nodes) => new Ring({ nodes }),
  "Ring, 1,000 points": (nodes) => new Ring({ nodes, virtualNodes: 1_000 }),
  Rendezvous: (nodes) => new Rendezvous({ nodes }),
  "MultiProbe, 21 probes": (nodes) => new MultiProbe({ nodes }),
  "BoundedLoads(Ring), ε = 0.25": (nodes) => new BoundedLoads(new Ring({ nodes })),
  Ketama: (nodes) => new Ketama({ nodes }),
};
const theirs = ["npm hashring 3.2.0", "npm consistent-hash 1.2.2"] as const;

/** What one process measures for one algorithm. */
interface Figures {
  /** Millions per second. */
  readonly hashesPerSecond: number | undefined;
  readonly textsPerSecond: number;
  readonly bytesPerSecond: number | undefined;
  readonly removeMs: number;
  readonly kibibytes: number | undefined;
  readonly peakToAverage: number;
  readonly peakToAverageWeighted: number | undefined;
  /** The share of all keys that moves when one of a hundred nodes leaves. */
  readonly moved: number;
  readonly betweenStaying: number;
}

/** Keys of twenty characters, each stored as one piece in memory. */
function textKeys(): readonly string[] {
  return Array.from({ length: KEYS }, (_, i) =>
    Buffer.from(`object:${mix(i).toString(16).padStart(13, "0")}`).toString("latin1"),
  );
}

/** The CPU time of this process, so that other work on the machine changes the numbers only little. */
function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Millions of operations per second of CPU time. The first 150 ms are a warm-up. */
function perSecond(run: () => number, operations: number): number {
  let sink = 0;
  for (const end = processorMs() + 150; processorMs() < end;) sink += run();
  let rounds = 0;
  const start = processorMs();
  let now = start;
  for (; now < start + 400; now = processorMs()) {
    sink += run();
    rounds++;
  }
  if (Number.isNaN(sink)) throw new Error("Cannot measure: a result was not a node");
  return (rounds * operations) / (now - start) / 1_000;
}

function measureOurs(make: (nodes: readonly NodeSpec[]) => Placement): Figures {
  const placement = make(even);
  const hashes = Uint32Array.from({ length: HASHES }, (_, i) => mix(i));
  const texts = textKeys();
  const bytes = texts.map((text) => new TextEncoder().encode(text));
  const hashesPerSecond = perSecond(() => {
    let sum = 0;
    // I is in range, here and below.
    for (let i = 0; i < hashes.length; i++) sum += placement.locate(hashes[i] as number);
    return sum;
  }, HASHES);
  const textsPerSecond = perSecond(() => {
    let sum = 0;
    for (let i = 0; i < texts.length; i++) sum += placement.get(texts[i] as string).length;
    return sum;
  }, KEYS);
  const bytesPerSecond = perSecond(() => {
    let sum = 0;
    for (let i = 0; i < bytes.length; i++) sum += placement.get(bytes[i] as Uint8Array).length;
    return sum;
  }, KEYS);
  const remove = { type: "remove", id: LEAVING } as const;
  const removals: number[] = [];
  for (let i = 0; i < 5; i++) {
    const start = processorMs();
    placement.with(remove);
    removals.push(processorMs() - start);
  }
  const { disruption } = analyze(placement.with(remove), { before: placement, keys: 2 ** 18 });
  const canWeigh = placement.type !== "jump" && placement.type !== "anchor";
  return {
    hashesPerSecond,
    textsPerSecond,
    bytesPerSecond,
    removeMs: median(removals),
    kibibytes: placement.snapshot().length / 1024,
    peakToAverage: analyze(placement, { keys: 2 ** 18 }).peakToAverage,
    peakToAverageWeighted: canWeigh ? analyze(make(weighted), { keys: 2 ** 18 }).peakToAverage : undefined,
    moved: disruption?.moved ?? Number.NaN,
    betweenStaying: disruption?.betweenUnchanged ?? Number.NaN,
  };
}

/** What both packages have in common: they name nodes by text, and change in place. */
interface Foreign {
  get(key: string): string;
  remove(node: string): unknown;
}

function foreign(name: string): Foreign {
  const load = createRequire(import.meta.url); // CommonJS packages without types
  if (name.includes("consistent-hash")) {
    const ConsistentHash = load("consistent-hash") as new (options: object) => Foreign & { add(node: string): unknown };
    const ring = new ConsistentHash({}); // its own default of 40 points
    for (const { id } of even) ring.add(id);
    return ring;
  }
  const HashRing = load("hashring") as new (servers: readonly string[]) => Foreign;
  return new HashRing(even.map(({ id }) => id));
}

function measureTheirs(name: string): Figures {
  const ring = foreign(name);
  const texts = textKeys();
  const textsPerSecond = perSecond(() => {
    let sum = 0;
    for (let i = 0; i < texts.length; i++) sum += ring.get(texts[i] as string).length;
    return sum;
  }, KEYS);
  const before = texts.map((text) => ring.get(text));
  const counts = new Map<string, number>();
  for (const id of before) counts.set(id, (counts.get(id) ?? 0) + 1);
  const start = processorMs();
  ring.remove(LEAVING);
  ring.get("key"); // consistent-hash does its work at the first lookup
  const removeMs = processorMs() - start;
  const after = texts.map((text) => ring.get(text));
  const share = (select: (had: string, i: number) => boolean): number => before.filter(select).length / KEYS;
  return {
    hashesPerSecond: undefined,
    textsPerSecond,
    bytesPerSecond: undefined,
    removeMs,
    kibibytes: undefined,
    peakToAverage: Math.max(...counts.values()) / (KEYS / NODES),
    peakToAverageWeighted: undefined,
    moved: share((had, i) => had !== after[i]),
    betweenStaying: share((had, i) => had !== after[i] && had !== LEAVING),
  };
}

/** The slot table at realistic sizes. */
function measurePlans(): string {
  const rows = [
    { count: 10, slots: 1_024 },
    { count: 100, slots: 4_096 },
    { count: 100, slots: 16_384 },
    { count: 1_000, slots: 16_384 },
  ].map(({ count, slots }) => {
    const nodes = Array.from({ length: count }, (_, i) => ({ id: `node-${i}`, zone: `zone-${i % 5}` }));
    const timed = <T>(run: () => T): readonly [string, T] => {
      const start = processorMs();
      const result = run();
      return [`${(processorMs() - start).toFixed(0)} ms`, result];
    };
    const [first, table] = timed(() => new SlotTable({ nodes, slots }));
    const [removal, removed] = timed(() => table.next({ type: "remove", id: "node-3" }));
    const [addition, added] = timed(() => table.next({ type: "add", node: { id: "x", zone: "zone-1" } }));
    const [heavier, reweighed] = timed(() => table.next({ type: "reweight", id: "node-3", weight: 3 }));
    const cell = (time: string, plan: { readonly moves: readonly unknown[] }): string =>
      `${time}, ${plan.moves.length.toLocaleString("en")}`;
    const name = `${count.toLocaleString("en")} nodes, ${slots.toLocaleString("en")} slots × 3`;
    return `| ${name} | ${first} | ${cell(removal, removed)} | ${cell(addition, added)} | ${cell(heavier, reweighed)} |`;
  });
  return [
    "## The next slot table: time, and replicas moved",
    "",
    "| | first table | remove a node | add a node | set a weight to 3 |",
    "|---|--:|--:|--:|--:|",
    ...rows,
    "",
  ].join("\n");
}

function subject(name: string): Figures {
  const own = ours[name];
  return own === undefined ? measureTheirs(name) : measureOurs(own);
}

/** Runs the measurement in its own process. */
function measureApart(name: string): Figures {
  const main = join(dirname(fileURLToPath(import.meta.url)), "main.ts");
  const done = spawnSync(process.execPath, [main, "ring", "--subject", name], { encoding: "utf8" });
  if (done.status !== 0) throw new Error(`Cannot measure ${name}: ${done.stderr}`);
  return JSON.parse(done.stdout) as Figures; // written by this same file
}

function middle(rounds: readonly Figures[]): Figures {
  const pick = <Name extends keyof Figures>(name: Name): Figures[Name] => {
    const values = rounds.map((one) => one[name]).filter((value) => value !== undefined);
    // Undefined only where the type allows it.
    return (values.length === 0 ? undefined : median(values)) as Figures[Name];
  };
  return {
    hashesPerSecond: pick("hashesPerSecond"),
    textsPerSecond: pick("textsPerSecond"),
    bytesPerSecond: pick("bytesPerSecond"),
    removeMs: pick("removeMs"),
    kibibytes: pick("kibibytes"),
    peakToAverage: pick("peakToAverage"),
    peakToAverageWeighted: pick("peakToAverageWeighted"),
    moved: pick("moved"),
    betweenStaying: pick("betweenStaying"),
  };
}

function rowOf(name: string, figures: Figures, yardstick: number): string {
  const number = (value: number | undefined, digits: number): string => value?.toFixed(digits) ?? "–";
  const percent = (value: number): string => `${(100 * value).toFixed(2)} %`;
  const cells = [
    name,
    number(figures.hashesPerSecond, 1),
    number(figures.textsPerSecond, 2),
    number(figures.bytesPerSecond, 2),
    `${(figures.textsPerSecond / yardstick).toFixed(1)} ×`,
    number(figures.peakToAverage, 3),
    number(figures.peakToAverageWeighted, 3),
    percent(figures.moved),
    percent(figures.betweenStaying),
    number(figures.removeMs, 2),
    number(figures.kibibytes, 0),
  ];
  return `| ${cells.join(" | ")} |`;
}

export async function benchRing(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: "string", default: "5" }, subject: { type: "string" }, quick: { type: "boolean" } },
  });
  if (values.subject !== undefined) {
    process.stdout.write(JSON.stringify(subject(values.subject)));
    return;
  }
  const names = [...Object.keys(ours), ...theirs];
  const seen = new Map<string, Figures[]>(names.map((name) => [name, []]));
  const rounds = values.quick === true ? 1 : Number(values.rounds);
  for (let round = 1; round <= rounds; round++) {
    for (const name of round % 2 === 0 ? names.toReversed() : names) {
      const figures = measureApart(name);
      seen.get(name)?.push(figures);
      process.stderr.write(`round ${round} ${name}: ${figures.textsPerSecond.toFixed(2)} M keys/s\n`);
    }
  }
  const results = new Map([...seen].map(([name, list]) => [name, middle(list)]));
  const yardstick = results.get(theirs[0])?.textsPerSecond ?? Number.NaN;
  const { cpu, cores, memoryGiB, kernel, node } = hardware("/");
  const date = new Date().toISOString().slice(0, 10);
  const page = [
    "# Consistent hashing",
    "",
    `Measured on ${date}.`,
    `${cpu}, ${cores} cores, ${memoryGiB} GiB, Linux ${kernel}, Node.js ${node}. Hash of keys: ${hashRate()} M/s of 20 characters.`,
    `${NODES} nodes, ${KEYS.toLocaleString("en")} keys of 20 bytes, one thread, rates per second of CPU time, medians of ${rounds} interleaved rounds, a process each.`,
    "",
    "| | from a hash, M/s | from a string, M/s | from bytes, M/s | compared with hashring | peak ÷ average | with weights 1–4 | moved when 1 of 100 leaves | of that between nodes that stay | change, ms | snapshot, KiB |",
    "|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|",
    ...[...results].map(([name, figures]) => rowOf(name, figures, yardstick)),
    "",
    measurePlans(),
  ].join("\n");
  process.stdout.write(page);
  if (values.quick === true) return;
  writeFileSync(join(dirname(fileURLToPath(import.meta.url)), "results", "ring.md"), page);
  process.stderr.write("Written to bench/results/ring.md\n");
}

function hashRate(): string {
  const texts = textKeys();
  const rate = perSecond(() => {
    let sum = 0;
    for (const text of texts) sum += hashString(text);
    return sum;
  }, KEYS);
  return rate.toFixed(1);
}
