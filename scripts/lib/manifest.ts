/** What `package.json` says about the published package. */
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { root } from "./repository.ts";

export interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly engines: { readonly node: string };
  readonly bin: { readonly althing: string };
  readonly exports: Readonly<Record<string, string | { readonly types: string; readonly default: string }>>;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
  readonly devDependencies: Readonly<Record<string, string>>;
}

export interface EntryPoint {
  /** What an application imports, as in `althing/saga/testing`. */
  readonly specifier: string;
  /** Paths from the repository's root. */
  readonly source: string;
  readonly code: string;
  readonly types: string;
}

export function manifest(): Manifest {
  return JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as Manifest; // our own file
}

export function entryPoints(): readonly EntryPoint[] {
  const { name, exports } = manifest();
  return Object.entries(exports).flatMap(([subpath, target]) => {
    if (typeof target === "string") return [];
    const source = `src/${basename(target.default, ".js")}.ts`;
    return { specifier: name + subpath.slice(1), source, code: target.default.slice(2), types: target.types.slice(2) };
  });
}

/** The lowest major version of Node.js that `engines` allows. */
export function lowestNode(): number {
  const [, major] = /^>=(\d+)$/.exec(manifest().engines.node) ?? [];
  if (major === undefined) throw new Error("Cannot read engines.node in package.json: write it as >=MAJOR");
  return Number(major);
}
