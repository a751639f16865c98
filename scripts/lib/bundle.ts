/**
 * Bundles the code that the package ships. Loading 600 separate modules doubles the CPU time at startup, and the 2,500
 * modules of the sources are too many files to install.
 *
 * - The library and the command are one module graph, whose chunks `merge-chunks.ts` chooses.
 * - The node's thread has its own copy of the node, in one file. From the library's 40 it starts a tenth later.
 * - Each other thread or child process loads one file that contains only the code it uses.
 *
 * bundle/one-copy. Code that runs in a thread with user code takes its public classes from the library. A second copy
 *     would have its own: `error instanceof AlthingError` and `key instanceof Slice` would be false.
 */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, join, relative, sep } from "node:path";
import { build, type Plugin, type Rolldown } from "vite";
import { loadTables } from "../../src/sql/values/collation/load-tables.ts";
import { bundledPackages } from "./bundled-packages.ts";
import { entryPoints, lowestNode } from "./manifest.ts";
import { mergeChunks } from "./merge-chunks.ts";
import { listNodeChunks } from "./node-chunks.ts";
import { root } from "./repository.ts";

export const bundleFolder = "dist/bundle";

/**
 * The threads, child processes and loader outside the library. `siblingModule` resolves them relative to the file that starts
 * them, so the bundle preserves their names.
 */
export const programEntries: readonly string[] = [
  "src/embedded/node-thread-main.ts",
  "src/embedded/chunk-loader.ts",
  "src/host/lmdb/lmdb-writer-thread.ts",
  "src/server/reader-thread.ts",
  "src/server/tablet-reader-thread.ts",
  "src/server/query-thread.ts",
  "src/host/bcrypt-thread.ts",
  "src/protocols/s3/digest-thread.ts",
  "src/jobs/spark/spark-task.ts",
  "src/jobs/cluster/worker-process.ts",
  "src/client/sagas/heartbeat-thread.ts",
  "src/host/lmdb/lmdb-check.ts",
  "src/host/statement-parser-main.ts",
];

/** The modules of the library that are not public, but are loaded by file name. */
export const libraryEntries: readonly string[] = [
  "src/cli/main.ts",
  "src/jobs/job-executor.ts",
  "src/jobs/exported-job.ts",
  "src/embedded/local-node.ts",
];

/** The weights of the starts that users wait for most often. Any other has the weight 1. */
const startWeights: ReadonlyMap<string, number> = new Map([
  ["src/cli/program.ts", 10_000],
  ["src/althing.ts", 1_000],
  ["src/client.ts", 1_000],
  ["src/cli/server.ts", 1_000],
  ["src/server/protocols.ts", 1_000],
  ["src/embedded/local-node.ts", 1_000],
  ["src/embedded/node-thread.ts", 100],
  ["src/jobs/job-executor.ts", 100],
]);

/** The name of an entry's file in the bundle. */
export const bundledName = (source: string): string => `${basename(source, ".ts")}.js`;

const VERSION_CHECK = "check-node-version.js";
const COLLATION_TABLES = "collation-tables.json";

/** Builds the bundle, replacing its directory. */
export async function makeBundle(): Promise<void> {
  rmSync(join(root, bundleFolder), { recursive: true, force: true });
  const packages = new Set<string>();
  await bundleLibrary(collectPackages(packages));
  for (const path of programEntries) {
    const codeSplitting = path.endsWith("/node-thread-main.ts") && { groups: nodeThreadGroups() };
    await bundle([path], [collectPackages(packages)], { codeSplitting });
  }
  await bundleLmdb(collectPackages(packages));
  writeFileSync(join(root, bundleFolder, VERSION_CHECK), versionCheck());
  writeFileSync(join(root, bundleFolder, COLLATION_TABLES), JSON.stringify(loadTables()));
  writeLicenses(bundleFolder, packages);
}

const pathOf = (id: string): string => relative(root, id).replaceAll(sep, "/");

/** The first pass only finds out which chunks there are after tree shaking. */
async function bundleLibrary(plugin: Plugin): Promise<void> {
  const publicEntries = entryPoints().map(({ source }) => source);
  const entries = [...publicEntries, ...libraryEntries];
  const weightOf = ({ facadeModuleId, moduleIds }: Rolldown.OutputChunk): number =>
    Math.max(1, ...[facadeModuleId ?? root, ...moduleIds].map((id) => startWeights.get(pathOf(id)) ?? 1));
  const groups: Rolldown.CodeSplittingGroup[] = [];
  const plan: Plugin = {
    name: "plan-chunks",
    generateBundle: (_, files) => {
      const chunks = Object.values(files).filter((file) => file.type === "chunk");
      for (const [i, group] of mergeChunks(chunks, weightOf).entries()) {
        const largest = group.reduce((one, other) => (other.code.length > one.code.length ? other : one));
        const modules = new Set(group.flatMap(({ moduleIds }) => moduleIds));
        groups.push({ name: largest.name, test: (id) => modules.has(id), priority: chunks.length - i });
      }
      for (const name of Object.keys(files)) delete files[name];
    },
  };
  await bundle(entries, [plan], {});
  await bundle(entries, [plugin, listNodeChunks], {
    keepNames: true, // users would see `Proposer$1`, because an internal class has the same name
    banner: ({ facadeModuleId, isEntry }) =>
      isEntry && publicEntries.includes(pathOf(facadeModuleId ?? root)) ? `import "./${VERSION_CHECK}";` : "",
    codeSplitting: { groups },
  });
}

/** Without `using`, which is a syntax error to older bundlers, and to an old Node.js before it reaches `versionCheck`. */
const target = "es2025";

async function bundle(
  entries: readonly string[],
  plugins: readonly Plugin[],
  output: Rolldown.OutputOptions,
): Promise<void> {
  await build({
    root,
    define: { ALTHING_COMMIT: JSON.stringify(currentCommit()) },
    configFile: false,
    publicDir: false,
    logLevel: "warn",
    ssr: { noExternal: [...bundledPackages] },
    plugins: [onlyAscii, peersOutside, tablesOutside, ...plugins],
    build: {
      ssr: true,
      target,
      outDir: bundleFolder,
      emptyOutDir: false,
      minify: false, // keeps stack traces readable; the compile cache offsets the size
      rolldownOptions: {
        makeAbsoluteExternalsRelative: false,
        preserveEntrySignatures: "strict", // an entry point exports nothing for other chunks
        input: Object.fromEntries(entries.map((path) => [basename(path, ".ts"), join(root, path)])),
        output: {
          entryFileNames: "[name].js",
          chunkFileNames: "[name]-[hash].js",
          hashCharacters: "hex",
          comments: false,
          ...output,
        },
      },
    },
  });
}

/**
 * lmdb and its dependency msgpackr-extract have install scripts, for which `pnpm add` fails. So the package contains
 * lmdb's JavaScript, and depends on the packages with its binaries. msgpackr works without its own.
 */
async function bundleLmdb(plugin: Plugin): Promise<void> {
  const outDir = join(bundleFolder, "lmdb");
  await build({
    root,
    configFile: false,
    publicDir: false,
    logLevel: "warn",
    ssr: { noExternal: true, external: ["bun:ffi"] },
    plugins: [onlyAscii, plugin],
    build: {
      ssr: true,
      target,
      outDir,
      minify: false,
      rolldownOptions: {
        input: createRequire(import.meta.url).resolve("lmdb"),
        checks: { eval: false }, // in the encoding of keys as strings, which we do not use
        // lmdb derives the names of its binaries' packages from this file. File tracers see only a literal path.
        output: { format: "cjs", entryFileNames: "index.cjs", comments: false, intro: 'require("./package.json");' },
      },
    },
  });
  writeFileSync(join(root, outDir, "package.json"), '{ "name": "lmdb", "private": true }\n');
}

/** npm only warns about `engines`, and an old Node.js would otherwise fail at the first use of a missing function. */
function versionCheck(): string {
  const major = lowestNode();
  return `const { node, bun, deno } = globalThis.process?.versions ?? {};
if (node !== undefined && (bun ?? deno) === undefined && Number.parseInt(node) < ${major}) {
  const next = "Next: install a current Node.js from https://nodejs.org";
  throw new Error(\`Cannot load althing: it needs Node.js ${major} or newer, this is \${node}. \${next}\`);
}
`;
}

/** For `src/node/version/build.ts`. A source tree without Git has none. */
function currentCommit(): string {
  const { status, stdout } = spawnSync("git", ["rev-parse", "--short=8", "HEAD"], { cwd: root, encoding: "utf8" });
  return status === 0 ? stdout.trim() : "unknown";
}

/** Writes the licenses of the bundled packages, for redistribution. */
export function writeLicenses(folder: string, packages: ReadonlySet<string>): void {
  const licenses = [...packages].sort().map((name) => `${name}\n\n${licenseOf(name)}`);
  writeFileSync(join(root, folder, "licenses.txt"), licenses.join("\n\n\n"));
}

/** Adds the names of the packages whose code is in the bundle. */
export function collectPackages(names: Set<string>): Plugin {
  return {
    name: "collect-packages",
    generateBundle: (_, files) => {
      for (const file of Object.values(files)) {
        for (const id of file.type === "chunk" ? file.moduleIds : []) {
          const [, name] = /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)\//.exec(id) ?? [];
          if (name !== undefined) names.add(name);
        }
      }
    },
  };
}

function licenseOf(name: string): string {
  const folder = join(root, "node_modules", name);
  const file = readdirSync(folder).find((entry) => /^licen[cs]e/i.test(entry));
  if (file !== undefined) return readFileSync(join(folder, file), "utf8").trim();
  const { license, author } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as Record<string, unknown>;
  if (typeof license === "string" && typeof author === "string") return `${license} License\n\nCopyright (c) ${author}`;
  throw new Error(`Cannot bundle ${name}: it names no license and author`);
}

/** Spans go to the application's copy of the OpenTelemetry API, if it has one. prom-client gets a bundled copy. */
const peersOutside: Plugin = {
  name: "peers-outside",
  enforce: "pre",
  resolveId: (id, importer) =>
    id === "@opentelemetry/api" && importer?.startsWith(join(root, "src")) === true ? { id, external: true } : null,
};

/** Several bundles would each have the 800 KB of the collations' weights, and load them for databases without a locale. */
const tablesOutside: Plugin = {
  name: "tables-outside",
  enforce: "pre",
  load: (id) =>
    id === join(root, "src/sql/values/collation/load-tables.ts")
      ? `import { readFileSync } from "node:fs";
let tables;
export const loadTables = () =>
  (tables ??= JSON.parse(readFileSync(new URL("./${COLLATION_TABLES}", import.meta.url), "utf8")));`
      : null,
};

/**
 * V8 stores a file with even one non-ASCII character as UTF-16, which doubles its memory
 * (design/package.md#runtime-flags).
 */
const onlyAscii: Plugin = {
  name: "only-ascii",
  generateBundle: (_, files) => {
    for (const file of Object.values(files)) {
      if (file.type !== "chunk") continue;
      file.code = file.code.replace(
        /[\u0080-\uffff]/g,
        (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`,
      );
    }
  },
};

type Groups = NonNullable<Exclude<Rolldown.OutputOptions["codeSplitting"], boolean | undefined>["groups"]>;
type ModuleGraph = (id: string) => Rolldown.ModuleInfo | null;

/** One chunk with everything needed at startup. SQL is loaded lazily. */
function nodeThreadGroups(): Groups {
  let modules: ReadonlySet<string> | undefined;
  return [
    {
      debugName: "served-node",
      name: (id, context) => {
        modules ??= importsOf([join(root, "src/embedded/served-node.ts")], (module) => context.getModuleInfo(module));
        return modules.has(id) ? "served-node" : null;
      },
    },
  ];
}

/** Returns the modules and their transitive static imports. */
function importsOf(modules: readonly string[], info: ModuleGraph): Set<string> {
  const found = new Set(modules);
  for (const id of found) for (const imported of info(id)?.importedIds ?? []) found.add(imported);
  return found;
}
