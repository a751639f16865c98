/**
 * Bundles the program into a few files, which `npm pack` puts beside the modules. A process that loads 600 modules needs
 * twice the CPU time until it is ready. The `althing` command starts from the bundle. Programs import the modules
 * in `dist/`, and get their node from the bundle.
 *
 * A thread or a child process loads one file, which has only what it uses. The command has one file with what all commands
 * need, one with what the node shares with its clients, and one with the rest of the node. The modules of other commands stay
 * in small files, because each command needs only a few of them.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { build, type Plugin, type Rolldown } from "vite";
import { withPlainMembers } from "./plain-members.ts";
import { root } from "./repository.ts";

export const bundleFolder = "dist/bundle";

/**
 * Files that are started by their name: the command, its threads and its child processes. `siblingModule` looks for them
 * beside the file that starts them, so the bundle keeps their names.
 */
export const bundleEntries: Readonly<Record<string, string>> = {
  main: "src/cli/main.ts",
  "lmdb-writer-thread": "src/host/lmdb/lmdb-writer-thread.ts",
  "reader-thread": "src/server/reader-thread.ts",
  "tablet-reader-thread": "src/server/tablet-reader-thread.ts",
  "digest-thread": "src/protocols/s3/digest-thread.ts",
  "job-executor": "src/jobs/job-executor.ts",
  "worker-process": "src/jobs/cluster/worker-process.ts",
  "heartbeat-thread": "src/client/sagas/heartbeat-thread.ts",
  "lmdb-check": "src/host/lmdb/lmdb-check.ts",
  "schema-mirror-main": "src/host/schema-mirror-main.ts",
  "statement-parser-main": "src/host/statement-parser-main.ts",
  "local-node": "src/embedded/local-node.ts",
  "served-node": "src/embedded/served-node.ts",
};

/**
 * Packages that are in the bundle, with those that they need, because finding and loading their files takes a tenth of a node's start.
 * `package.json` names their exact versions, so npm would not update them anyway.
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

/**
 * A program has no compile cache, so it parses the node at each start. Short names of variables and of private members save a fifth
 * of that. Stack traces keep their lines, and the names of functions, classes and public methods.
 */
const shortLocalNames = {
  compress: false,
  mangle: { toplevel: false, keepNames: true },
  codegen: { removeWhitespace: false },
};

/** Replaces the folder. */
export async function makeBundle(): Promise<void> {
  rmSync(join(root, bundleFolder), { recursive: true, force: true });
  const packages = new Set<string>();
  for (const [name, path] of Object.entries(bundleEntries)) {
    const isLocalNode = name === "local-node";
    const isEmbedded = isLocalNode || name === "served-node";
    const codeSplitting = name === "main" ? { groups: commandGroups() } : isEmbedded && { groups: localNodeGroups };
    await build({
      root,
      configFile: false,
      publicDir: false,
      logLevel: "warn",
      ssr: { noExternal: bundledPackages },
      plugins: [
        name === "main" && plainMembers,
        builtinsWithoutImport,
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
        minify: false, // stack traces stay readable, and the compile cache makes up for the size
        rolldownOptions: {
          makeAbsoluteExternalsRelative: false,
          input: { [name]: join(root, path) },
          output: {
            entryFileNames: "[name].js",
            chunkFileNames: "[name]-[hash].js",
            hashCharacters: "hex",
            codeSplitting,
            comments: false,
            ...(isLocalNode ? { minify: shortLocalNames } : {}),
          },
        },
      },
    });
  }
  writeLicenses(bundleFolder, packages);
}

/** For people who pass the files on. */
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
 * An `import` of one of Node's modules also reads all of its exports, and with them loads modules that nobody needs. `process.getBuiltinModule` does not. Rolldown writes these imports one to a line, before all other code.
 */
const builtinsWithoutImport: Plugin = {
  name: "builtins-without-import",
  renderChunk: (code) =>
    code.replace(/^import (.+) from "(node:[a-z0-9_/]+)";$/gm, (_, names: string, module: string) => {
      const [, whole, parts] = /^(?:(?:\* as )?([\w$]+))?(?:, )?({.+})?$/.exec(names) ?? [];
      if (whole === undefined && parts === undefined)
        throw new Error(`Cannot bundle: unknown form of import: ${names}`);
      const found = `process.getBuiltinModule("${module}")`;
      const all = whole === undefined ? [] : [`${whole} = ${found}`];
      if (parts !== undefined) all.push(`${parts.replaceAll(" as ", ": ")} = ${whole ?? found}`);
      return `const ${all.join(", ")};`;
    }),
};

/**
 * Keeps the modules that `entries` import out of the bundle, because the user's code loads them in the same thread. A
 * second copy would have its own classes: `error instanceof AlthingError` and `key instanceof Slice` would be false.
 */
function publicModulesOutside(entries: readonly string[]): Plugin {
  const loaded = new Set(entries.map((file) => join(root, file)));
  for (const file of loaded) {
    // tsc writes each import on one line, and leaves out those of types.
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

const plainMembers: Plugin = {
  name: "plain-members",
  enforce: "post", // the types are gone by then
  transform: (code, id) => (id.startsWith(join(root, "src")) && /#\w/.test(code) ? withPlainMembers(code) : null),
};

/** V8 keeps a file with a single other character as UTF-16, which takes twice the memory. */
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

/** One file with all that a start needs. SQL is loaded later. */
const localNodeGroups: Groups = [{ name: "local-start", tags: ["$initial"] }];

/** A module goes to the first group that names it. Those without a group are divided by who imports them. */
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
    if (command === nodeCommand || [...used].some((id) => id.startsWith(join(root, "src/node/")))) continue; // as `sim` does
    for (const id of used) if (node.has(id)) shared.add(id);
  }
  return { program, shared, node };
}

/** The modules with all that they import statically. */
function importsOf(modules: readonly string[], info: ModuleGraph): Set<string> {
  const found = new Set(modules);
  for (const id of found) for (const imported of info(id)?.importedIds ?? []) found.add(imported);
  return found;
}
