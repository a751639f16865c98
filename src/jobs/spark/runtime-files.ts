/**
 * Lists the files of this package and its dependencies that a task can load. Spark sends them to its executors, which
 * therefore need only Node.js, and always run the submitter's version.
 */
import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join, relative } from "node:path";

type Manifest = Partial<Record<"dependencies" | "devDependencies", Readonly<Record<string, string>>>>;

/** A `node_modules` directory in the archive, with the local directory of each package in it. */
interface Scope {
  readonly path: string;
  readonly packages: Map<string, string>;
}

const IMPORT = /\b(?:from|import)\s*\(?\s*["']([^"'\n]+)["']/g;
const TYPE_IMPORT = /^(?:import|export) type [^;]*;/gm;
const NOT_LOADED = /\.(?:map|md|d\.[cm]?ts)$/;

/** For each name in the archive, the local path. `entries`: modules of the package in `root`. */
export function runtimeFiles(root: string, entries: readonly string[]): Record<string, string> {
  const files: Record<string, string> = { "package.json": join(root, "package.json") };
  // The sources also import the packages that the bundle contains.
  const isSource = entries.some((entry) => entry.endsWith(".ts"));
  const declared = [...dependenciesOf(root), ...(isSource ? dependenciesOf(root, "devDependencies") : [])];
  const imported = new Set<string>();
  const modules = new Set(entries);
  for (const module of modules) {
    files[relative(root, module)] = module;
    for (const [, specifier = ""] of readFileSync(module, "utf8").replace(TYPE_IMPORT, "").matchAll(IMPORT)) {
      const path = join(dirname(module), specifier);
      // The pattern also matches in comments and strings.
      if (/^\.\.?\/.*\.[jt]s$/.test(specifier) && existsSync(path)) modules.add(path);
      const name = declared.find((one) => specifier === one || specifier.startsWith(`${one}/`));
      if (name !== undefined) imported.add(name);
    }
  }
  addPackages(files, root, [...imported], [{ path: "node_modules", packages: new Map() }]);
  return files;
}

/** Hoists a package as npm does, unless another version has its name. `scopes`: the innermost first. */
function addPackages(
  files: Record<string, string>,
  dependent: string,
  names: readonly string[],
  scopes: readonly Scope[],
): void {
  const added = names.flatMap((name) => {
    const directory = installedDirectory(dependent, name);
    const visible = scopes.find(({ packages }) => packages.has(name))?.packages.get(name);
    if (directory === undefined || directory === visible) return [];
    const outer = visible === undefined ? scopes.slice(-1) : scopes;
    outer[0]?.packages.set(name, directory);
    return { directory, outer, path: `${outer[0]?.path}/${name}` };
  });
  for (const { directory, outer, path } of added) {
    addDirectory(files, directory, path);
    const own = { path: `${path}/node_modules`, packages: new Map<string, string>() };
    addPackages(files, directory, dependenciesOf(directory), [own, ...outer]);
  }
}

function addDirectory(files: Record<string, string>, directory: string, path: string): void {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const [local, name] = [join(directory, entry.name), `${path}/${entry.name}`];
    if (entry.isDirectory() && entry.name !== "node_modules") addDirectory(files, local, name);
    else if (entry.isFile() && !NOT_LOADED.test(entry.name)) files[name] = local;
  }
}

/** Undefined: it is not installed, so importing it would fail here too. */
function installedDirectory(from: string, name: string): string | undefined {
  const directory = join(from, "node_modules", name);
  if (existsSync(directory)) return realpathSync(directory);
  return dirname(from) === from ? undefined : installedDirectory(dirname(from), name);
}

function dependenciesOf(directory: string, kind: keyof Manifest = "dependencies"): readonly string[] {
  const manifest = JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as Manifest; // npm has read it
  return Object.keys(manifest[kind] ?? {});
}
