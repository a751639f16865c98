/**
 * Packs the modules of a job into one string, so that other machines can run its functions: the user's file, and every
 * file that it has imported. `althing/mapreduce` and the built-in modules of Node.js are already there.
 *
 * Imports are resolved from a table: the nodes need no `node_modules`, and nothing there can shadow a module.
 *
 * job-program/as-submitted. A node runs only the program that was submitted. S3 users may write to the bucket that
 *     holds it, but must not be able to run code on the nodes.
 * job-program/own-directory. Unpacking writes only below the job's directory. The worker does it outside the sandbox,
 *     and the submitter chooses the file names.
 * job-program/no-shared-packages. Below a directory that all users can write, such as `/tmp`, a package that was not
 *     sent is missing. Node.js would search `/tmp/node_modules` for an optional dependency, and run what it finds.
 */
import { createHash } from "node:crypto";
import { constants, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import nodeModule, { createRequire, isBuiltin } from "node:module";
import { basename, dirname, extname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { AlthingError } from "../base/errors.ts";
import { hasMoreValues } from "../base/json-depth.ts";
import {
  PROGRAM_BYTES_MAX,
  PROGRAM_FILES_MAX,
  type ShippedCommands,
  type StreamingCommands,
  unpackCommands,
} from "./shipped-commands.ts";

/** The location of the modules that `unpackProgram` has written. */
export interface ShippedProgram {
  readonly unpackedIn: string;
}

interface ShippedModule {
  readonly name: string;
  readonly source: string;
  /** The `type` of the module's package, which decides whether a `.js` or `.ts` file is CommonJS or an ES module. */
  readonly packageType?: string | undefined;
  /** The targets of its imports: the index of another module, or null for `althing/mapreduce`. */
  readonly imports: Readonly<Record<string, number | null>>;
}

const TABLE = "modules.json";
/** 100 for each file. The submitter chooses the JSON, and must not exhaust the worker's heap with it. */
const VALUES_MAX = 100 * PROGRAM_FILES_MAX;

/** Records the imports of modules that are loaded from now on. */
export class ImportRecorder {
  readonly #imports = new Map<string, Map<string, string>>();
  /** The files that `require` has resolved, by directory and specifier. */
  readonly #required = new Map<string, Map<string, string>>();
  readonly #own: string;

  /** `own`: the URL of `althing/mapreduce`. */
  constructor(own: string) {
    this.#own = own;
    nodeModule.registerHooks?.({
      resolve: (specifier, context, next) => {
        const result = next(specifier, context);
        const from = context.parentURL ?? "";
        const imports = this.#imports.get(from) ?? new Map<string, string>();
        imports.set(specifier, result.url);
        this.#imports.set(from, imports);
        if ([...context.conditions].includes("require") && from.startsWith("file:") && result.url.startsWith("file:")) {
          const parent = dirname(fileURLToPath(from));
          const required = this.#required.get(parent) ?? new Map<string, string>();
          this.#required.set(parent, required.set(specifier, fileURLToPath(result.url)));
        }
        return result;
      },
    });
  }

  /** Serializes the module `main` and everything that it has imported. Fails with REQUEST_INVALID. */
  pack(main: string): string {
    if (nodeModule.registerHooks === undefined || nodeModule.findPackageJSON === undefined)
      throw new AlthingError("REQUEST_INVALID", "only Node.js can collect the modules of a job for the nodes");
    const numbers = new Map<string, number>();
    const modules: (ShippedModule & { readonly imports: Record<string, number | null> })[] = [];
    let bytes = 0;
    const add = (url: string): number | null => {
      if (url === this.#own) return null;
      if (numbers.has(url)) return numbers.get(url) as number; // checked on this line
      const file = fileURLToPath(url);
      if (!isJavaScript(file)) throw new AlthingError("REQUEST_INVALID", `${file} is not JavaScript`);
      const source = readFileSync(file, "utf8");
      bytes += source.length;
      if (bytes > PROGRAM_BYTES_MAX) {
        const most = `${PROGRAM_BYTES_MAX / 2 ** 20} MiB`;
        throw new AlthingError("REQUEST_TOO_LARGE", `its modules have more than ${most}`);
      }
      numbers.set(url, modules.length);
      return modules.push({ name: basename(file), source, packageType: packageTypeOf(url), imports: {} }) - 1;
    };
    add(main);
    for (const [url, number] of numbers) {
      const { imports } = modules[number] as (typeof modules)[number]; // `add` has pushed it
      for (const [specifier, target] of this.#importsOf(url)) {
        if (target.startsWith("file:")) imports[specifier] = add(target);
      }
    }
    // Modules that a function requires later. It may never be called, so one that cannot be sent is left out.
    for (const [url, number] of numbers) {
      const { source, imports } = modules[number] as (typeof modules)[number]; // `add` has pushed it
      for (const [, , specifier = ""] of source.matchAll(LITERAL_REQUIRE)) {
        const file = Object.hasOwn(imports, specifier) ? undefined : requiredFile(url, specifier);
        if (file === undefined) continue;
        const target = pathToFileURL(file).href;
        const fits = numbers.has(target) || (isJavaScript(file) && bytes + statSync(file).size <= PROGRAM_BYTES_MAX);
        if (fits) imports[specifier] = add(target);
      }
    }
    return JSON.stringify(modules);
  }

  /** Node.js caches `require` by directory, and calls no hook if another file there has used the same specifier. */
  #importsOf(url: string): ReadonlyMap<string, string> {
    const file = fileURLToPath(url);
    const children = new Set(createRequire(url).cache[file]?.children.map(({ filename }) => filename));
    const cached = [...(children.size === 0 ? [] : (this.#required.get(dirname(file)) ?? []))]
      .filter(([, target]) => children.has(target))
      .map(([specifier, target]) => [specifier, pathToFileURL(target).href] as const);
    return new Map([...cached, ...(this.#imports.get(url) ?? [])]);
  }
}

const LITERAL_REQUIRE = /\brequire\(\s*(["'`])([^"'`\n]+)\1\s*\)/g;

const isJavaScript = (file: string): boolean => ![".node", ".wasm"].includes(extname(file));

/** Undefined: a built-in module, or an optional dependency that is not installed. */
function requiredFile(from: string, specifier: string): string | undefined {
  try {
    return isBuiltin(specifier) ? undefined : createRequire(from).resolve(specifier);
  } catch {
    return undefined; // the call fails on the nodes as it would here
  }
}

function packageTypeOf(url: string): string | undefined {
  const path = nodeModule.findPackageJSON(url);
  // Without a package.json above the file, Node.js returns undefined or the file itself.
  if (path === undefined || basename(path) !== "package.json") return undefined;
  return (JSON.parse(readFileSync(path, "utf8")) as { readonly type?: string }).type; // Node.js has parsed it already
}

export const hashOf = (program: string): string => createHash("sha256").update(program).digest("hex");

/** Writes a packed program, with a directory per module so stack traces show its name. Fails with DATA_CORRUPT. */
export function unpackProgram(text: string, hash: string, directory: string): ShippedProgram | StreamingCommands {
  // job-program/as-submitted
  if (hashOf(text) !== hash) throw new AlthingError("DATA_CORRUPT", "Cannot run the job: its program was changed");
  if (hasMoreValues(Buffer.from(text), VALUES_MAX))
    throw new AlthingError("DATA_CORRUPT", "Cannot run the job: its program has too many files and imports");
  const modules = JSON.parse(text) as readonly ShippedModule[] | ShippedCommands; // written by one of them
  if (("commands" in modules ? modules.files : modules).length > PROGRAM_FILES_MAX)
    throw new AlthingError("DATA_CORRUPT", `Cannot run the job: its program has more than ${PROGRAM_FILES_MAX} files`);
  if ("commands" in modules) return unpackCommands(modules, directory);
  const files = modules.map(({ name }, i) => join(directory, String(i), basename(name)));
  const table: Record<string, Record<string, string | null>> = {};
  for (const [i, { source, packageType, imports }] of modules.entries()) {
    const file = files[i] ?? "";
    mkdirSync(dirname(file), { recursive: true });
    // Without it, a package.json above the node's data directory would decide the format.
    writeFileSync(join(dirname(file), "package.json"), JSON.stringify({ type: packageType }));
    writeFileSync(file, source);
    table[file] = Object.fromEntries(
      Object.entries(imports).map(([specifier, target]) => [specifier, target === null ? null : (files[target] ?? "")]),
    );
  }
  writeFileSync(join(directory, TABLE), JSON.stringify({ main: files[0], imports: table }));
  return { unpackedIn: directory };
}

/** Resolves the imports of these modules from their table. Returns the job's file. */
export function useShipped({ unpackedIn }: ShippedProgram, own: string): string {
  const { main, imports } = JSON.parse(readFileSync(join(unpackedIn, TABLE), "utf8")) as {
    readonly main: string;
    readonly imports: Readonly<Record<string, Readonly<Record<string, string | null>>>>;
  }; // written by `unpackProgram`
  const byUrl = new Map(Object.entries(imports).map(([file, targets]) => [pathToFileURL(file).href, targets]));
  const isExposed = isBelowShared(unpackedIn);
  // On Node.js 22, `require.resolve` bypasses the hook, so a package that was not sent can also arrive as a path.
  const isOtherFile = (specifier: string): boolean =>
    specifier.startsWith("/") && !specifier.startsWith(`${unpackedIn}/`) && pathToFileURL(specifier).href !== own;
  nodeModule.registerHooks({
    resolve: (specifier, context, next) => {
      const targets = byUrl.get(context.parentURL ?? "");
      const target = targets?.[specifier];
      if (target !== undefined) return { url: target === null ? own : pathToFileURL(target).href, shortCircuit: true };
      const isOther = isOtherPackage(specifier) || isOtherFile(specifier);
      if (!isExposed || targets === undefined || !isOther) return next(specifier, context);
      // job-program/no-shared-packages. Callers recognize a missing optional dependency by these codes.
      const code = [...context.conditions].includes("require") ? "MODULE_NOT_FOUND" : "ERR_MODULE_NOT_FOUND";
      throw Object.assign(new Error(`Cannot find module '${specifier}': it was not sent with the job`), { code });
    },
  });
  return main;
}

const isOtherPackage = (specifier: string): boolean =>
  !/^[./]/.test(specifier) && !URL.canParse(specifier) && !isBuiltin(specifier) && specifier !== "althing/mapreduce";

function isBelowShared(directory: string): boolean {
  const parent = dirname(directory);
  return parent !== directory && ((statSync(parent).mode & constants.S_IWOTH) !== 0 || isBelowShared(parent));
}
