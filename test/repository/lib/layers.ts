/**
 * The directories of `src/`, bottom line first, as `docs/ARCHITECTURE.md` draws them. A directory may import those on lower
 * lines, never one on its own line: siblings meet through an interface.
 */
import { readFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { filesBelow, root } from "../../../scripts/lib/repository.ts";

export const layers: readonly (readonly string[])[] = [
  ["base"],
  ["consensus/quorum"],
  ["config", "formats", "ports", "ring", "consensus/contract"],
  ["consensus/raft", "consensus/paxos", "storage/engine", "storage/wal", "storage/blobs"],
  ["group"],
  ["coordination"],
  ["keyspace"],
  ["access"],
  ["txn"],
  ["database"],
  ["sql", "fs", "mapreduce", "saga", "tm"],
  ["node"],
  ["sim", "host", "api"],
  ["wire"],
  ["services"],
  ["protocols", "client"],
  ["jobs", "backup", "import", "mount"],
  ["server"],
  ["embedded"],
  ["cli"],
];

/** The parts of the largest layers, which are one compiler project each. "." stands for the loose files not named. */
export const sublayers: Readonly<Record<string, readonly (readonly string[])[]>> = {
  sql: [
    ["."],
    ["syntax"],
    ["budget"],
    ["values"],
    ["functions"],
    ["extensions"],
    ["buckets"],
    ["storage"],
    ["catalog"],
    ["query"],
    ["definitions"],
    ["dml"],
    ["ddl"],
    ["contract"],
    ["state"],
    ["services"],
    ["statistics"],
    ["execution"],
    ["threads"],
    ["schema-change"],
    ["restore"],
    ["feed"],
    ["system"],
    ["utility"],
    ["routines", "diff"],
    ["session"],
  ],
  node: [
    ["."],
    ["placement", "version", "jobs"],
    ["tablets", "voters"],
    ["scrub", "branches"],
    ["files"],
    ["replication"],
    ["node.ts"],
    ["events"],
  ],
  protocols: [["."], ["http2", "aws"], ["http"], ["grpc"], ["etcd", "pg", "s3"], ["api"], ["console"]],
};

/** Imports, including those of types, that do not point to a lower sublayer. Tests and their fixtures are exempt. */
export function upwardImports(sources: ReadonlyMap<string, string>): readonly string[] {
  const problems: string[] = [];
  for (const [path, text] of sources) {
    const from = sublayerOf(path);
    if (from === undefined || !path.endsWith(".ts") || /\.test\.ts$|\/testing\//.test(path)) continue;
    if (from.rank < 0) problems.push(`${path}: ${from.directory} is not in the table of sublayers`);
    for (const [, specifier = ""] of text.matchAll(/(?:from |import\(?\s*)"(\.[^"]+)"/g)) {
      const target = posix.join(dirname(path), specifier);
      const to = sublayerOf(target);
      if (to?.layer === from.layer && to.directory !== from.directory && to.rank >= from.rank)
        problems.push(`${path} imports ${target}`);
    }
  }
  return problems;
}

function sublayerOf(
  path: string,
): { readonly layer: string; readonly directory: string; readonly rank: number } | undefined {
  const [, layer = "", name = "", ...below] = path.startsWith("src/") ? path.split("/") : [];
  const directory = below.length > 0 || sublayers[layer]?.flat().includes(name) === true ? name : ".";
  const rank = sublayers[layer]?.findIndex((line) => line.includes(directory));
  return rank === undefined ? undefined : { layer, directory, rank };
}

/** Directories that touch the world and so compile with Node's types. All others compile with none. */
export const worldly: ReadonlySet<string> = new Set([
  "host",
  "wire",
  "services",
  "protocols",
  "client",
  "jobs",
  "backup",
  "import",
  "mount",
  "server",
  "embedded",
  "cli",
]);

/** The line a directory stands on, from 0 at the bottom; undefined for a directory that the table does not name. */
export function layerOf(folder: string): number | undefined {
  const index = layers.findIndex((line) => line.includes(folder));
  return index === -1 ? undefined : index;
}

export interface Project {
  /** From `src/`, as in `consensus/raft`. */
  readonly folder: string;
  readonly types: readonly string[];
  readonly references: readonly string[];
  readonly include: readonly string[];
}

/** The compiler project of each directory that has one. */
export function projects(): readonly Project[] {
  return filesBelow("src", (path) => path.endsWith("/tsconfig.json")).map(readProject);
}

function readProject(path: string): Project {
  const folder = dirname(path).slice("src/".length);
  // Our own files, plain JSON; a field of another shape fails below.
  const parsed = JSON.parse(readFileSync(join(root, path), "utf8")) as {
    readonly compilerOptions: { readonly types: readonly string[] };
    readonly include: readonly string[];
    readonly references: readonly { readonly path: string }[];
  };
  return {
    folder,
    types: parsed.compilerOptions.types,
    include: parsed.include,
    references: parsed.references.map((reference) => posix.join(dirname(path), reference.path).slice("src/".length)),
  };
}
