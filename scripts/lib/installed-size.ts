/** The limits of what the package installs into an empty project, dependencies included (design/package.md#bundles). */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";

export const INSTALLED_FILES_MAX = 3000;
export const INSTALLED_BYTES_MAX = 70_000_000;

/** A file occupies whole blocks, which is what `du` shows. */
const BLOCK_BYTES = 4096;

export interface Size {
  readonly files: number;
  readonly bytes: number;
}

export function sizeOf(files: readonly string[]): Size {
  const blocks = files.reduce((sum, file) => sum + Math.ceil(statSync(file).size / BLOCK_BYTES), 0);
  return { files: files.length, bytes: blocks * BLOCK_BYTES };
}

export function filesIn(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}

/** The files of the packages that npm installs with the one in `directory` on this platform, without optional peers. */
export function dependencyFiles(directory: string): readonly string[] {
  const packages = new Set([directory]);
  for (const dependent of packages) {
    const text = readFileSync(join(dependent, "package.json"), "utf8");
    const manifest = JSON.parse(text) as Readonly<Record<string, Readonly<Record<string, unknown>>>>; // npm has read it
    const peers = Object.keys(manifest["peerDependencies"] ?? {});
    const names = [
      ...Object.keys({ ...manifest["dependencies"], ...manifest["optionalDependencies"] }),
      ...peers.filter((name) => manifest["peerDependenciesMeta"]?.[name] === undefined),
    ];
    for (const found of names.flatMap((name) => installedDirectory(dependent, name))) packages.add(found);
  }
  return [...new Set([...packages].slice(1).flatMap(filesIn))];
}

/** Empty: an optional package for another platform. */
function installedDirectory(from: string, name: string): readonly string[] {
  const directory = join(from, "node_modules", name);
  if (existsSync(directory)) return [directory];
  return dirname(from) === from ? [] : installedDirectory(dirname(from), name);
}
