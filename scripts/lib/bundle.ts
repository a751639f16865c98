/**
 * Bundles the program into a few files, which `npm pack` ships alongside the modules. Loading 600 separate modules
 * doubles the CPU time at startup. The `althing` command starts from the bundle. Applications import the modules in
 * `dist/`, and load their node from the bundle.
 *
 * A thread or child process loads one file that contains only the code it uses. The command has three main chunks: code
 * that all commands need, code that the node shares with its clients, and the rest of the node. The modules of other
 * commands stay in small chunks, because each command needs only a few of them.
 */
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { build, type Plugin, type Rolldown } from "vite";
import { root } from "./repository.ts";

export const bundleFolder = "dist/bundle";

/**
 * Entry points that are started by file name: the command, its threads and its child processes. `siblingModule`
 * resolves them relative to the file that starts them, so the bundle preserves their names.
 */
export const bundleEntries: Readonly<Record<string, string>> = {
  main: "src/cli/main.ts",
  "lmdb-writer-thread": "src/host/lmdb/lmdb-writer-thread.ts",
  "reader-thread": "src/server/reader-thread.ts",
  "tablet-reader-thread": "src/server/tablet-reader-thread.ts",
  "query-thread": "src/server/query-thread.ts",
  "bcrypt-thread": "src/host/bcrypt-thread.ts",
  "digest-thread": "src/protocols/s3/digest-thread.ts",
  "job-executor": "src/jobs/job-executor.ts",
  "spark-task": "src/jobs/spark/spark-task.ts",
  "worker-process": "src/jobs/cluster/worker-process.ts",
  "heartbeat-thread": "src/client/sagas/heartbeat-thread.ts",
  "lmdb-check": "src/host/lmdb/lmdb-check.ts",
  "statement-parser-main": "src/host/statement-parser-main.ts",
  "local-node": "src/embedded/local-node.ts",
  "served-node": "src/embedded/served-node.ts",
};

/**
 * Packages that are bundled, including their dependencies, because resolving and loading their files takes a tenth of a
 * node's startup time. `package.json` pins their versions, so npm would not update them anyway.
 */
const bundledPackages = [
  "commander",
  "valibot",
  "prom-client",
  "tdigest",
  "bintrees",
  "@opentelemetry/api",
  "@noble/hashes",
  "mrmime",
];

/** Builds the bundle, replacing its directory. */
export async function makeBundle(): Promise<void> {
  rmSync(join(root, bundleFolder), { recursive: true, force: true });
  const packages = new Set<string>();
  const define = { ALTHING_COMMIT: JSON.stringify(currentCommit()) };
  for (const [name, path] of Object.entries(bundleEntries)) {
    const isLocalNode = name === "local-node";
    const isEmbedded = isLocalNode || name === "served-node";
    const codeSplitting = name === "main" ? { groups: commandGroups() } : isEmbedded && { groups: localNodeGroups };
    await build({
      root,
      define,
      configFile: false,
      publicDir: false,
      logLevel: "warn",
      ssr: { noExternal: bundledPackages },
      plugins: [
        onlyAscii,
        collectPackages(packages),
        isLocalNode && publicModulesOutside(["dist/althing.js", "dist/embedded/node-thread.js"]),
        name === "main" && publicModulesOutside(["dist/saga/failure.js", "dist/base/errors.js"]), // for `saga run FILE`
        name === "job-executor" && publicModulesOutside(["dist/mapreduce.js"]),
      ],
      build: {
        ssr: true,
        target: "node22",
        outDir: bundleFolder,
        emptyOutDir: false,
        minify: false, // keeps stack traces readable; the compile cache offsets the size
        rolldownOptions: {
          makeAbsoluteExternalsRelative: false,
          input: { [name]: join(root, path) },
          output: {
            entryFileNames: "[name].js",
            chunkFileNames: "[name]-[hash].js",
            hashCharacters: "hex",
            codeSplitting,
            comments: false,
          },
        },
      },
    });
  }
  writeLicenses(bundleFolder, packages);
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
  if (file === undefined) throw new Error(`Cannot bundle ${name}: it has no license file`);
  return readFileSync(join(folder, file), "utf8").trim();
}

/**
 * Keeps the modules that `entries` import out of the bundle, because the user's code loads them in the same thread. A
 * second copy would have its own classes: `error instanceof AlthingError` and `key instanceof Slice` would be false.
 */
function publicModulesOutside(entries: readonly string[]): Plugin {
  const loaded = new Set(entries.map((file) => join(root, file)));
  for (const file of loaded) {
    // tsc emits each import on one line, and omits type imports.
    for (const [, path = ""] of readFileSync(file, "utf8").matchAll(/^(?:import|export) [^"\n]*"(\.[^"]+)";$/gm)) {
      loaded.add(join(dirname(file), path));
    }
  }
  return {
    name: "public-modules-outside",
    enforce: "pre",
    resolveId: (path, importer) => {
      if (importer === undefined || !path.startsWith(".")) return null;
      const built = join(root, "dist", relative(join(root, "src"), join(dirname(importer), path))).replace(
        /\.ts$/,
        ".js",
      );
      return loaded.has(built) ? { id: relative(join(root, bundleFolder), built), external: true } : null;
    },
  };
}

/** V8 stores a file with even one non-ASCII character as UTF-16, which doubles its memory (ADR 87). */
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
const localNodeGroups: Groups = [{ name: "local-start", tags: ["$initial"] }];

/** A module goes to the first group that includes it. The remaining modules are chunked by their importers. */
function commandGroups(): Groups {
  let modules: ReturnType<typeof modulesOfGroups> | undefined;
  return (["program", "shared", "node"] as const).map((name, i) => ({
    debugName: name,
    name: (id, context) => {
      modules ??= modulesOfGroups((module) => context.getModuleInfo(module));
      return modules[name].has(id) ? name : null;
    },
    priority: 3 - i,
  }));
}

function modulesOfGroups(info: ModuleGraph): Readonly<Record<"program" | "shared" | "node", ReadonlySet<string>>> {
  const program = importsOf([join(root, "src/cli/program.ts")], info);
  const nodeCommand = join(root, "src/cli/commands/node.ts");
  const node = importsOf([nodeCommand, join(root, "src/cli/server.ts")], info);
  const commands = [...program].flatMap((id) => info(id)?.dynamicallyImportedIds ?? []);
  const shared = new Set<string>();
  for (const command of commands) {
    const used = importsOf([command], info);
    // E.g. `sim`
    if (command === nodeCommand || [...used].some((id) => id.startsWith(join(root, "src/node/")))) continue;
    for (const id of used) if (node.has(id)) shared.add(id);
  }
  return { program, shared, node };
}

/** Returns the modules and their transitive static imports. */
function importsOf(modules: readonly string[], info: ModuleGraph): Set<string> {
  const found = new Set(modules);
  for (const id of found) for (const imported of info(id)?.importedIds ?? []) found.add(imported);
  return found;
}
