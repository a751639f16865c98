/**
 * Loads the bundle's node into the application's thread with a cache of compiled code, to shorten its start. Node.js
 * caches modules only permanently and for a whole thread, which a library must not decide. But a script takes a cache
 * of its own, so the chunks that only the node uses are run as scripts.
 *
 * chunk-loader/one-copy. Chunks that the application's side of a node uses too are imported as usual (bundle/one-copy).
 * chunk-loader/same-source. Cached code is used only for the source that it was compiled from, and only if it is
 *     intact. V8 checks its own version and flags, but only the length of the source.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers";
import { Script } from "node:vm";
import { threadId } from "node:worker_threads";
import { crc32 } from "node:zlib";
import { type ChunkFunction, type Exports, scriptOf } from "./chunk-script.ts";

/** The cache has the functions that have run by then. */
const SAVE_MS = 2_000;
const CHECKSUM_BYTES = 4;

export class ChunkLoader {
  readonly #base: URL;
  readonly #cache: string;
  readonly #own: ReadonlySet<string>;
  readonly #loaded = new Map<string, Promise<Exports>>();
  /** The scripts that were compiled without a cache, by its path. */
  readonly #unsaved = new Map<string, Script>();

  /** `cache`: a directory that only this user can write. `base`: that of the bundle. */
  constructor(cache: string, base: URL = new URL(import.meta.url)) {
    // Written by `scripts/lib/node-chunks.ts`
    const files = JSON.parse(readFileSync(new URL("node-chunks.json", base), "utf8")) as readonly string[];
    this.#base = base;
    this.#cache = cache;
    this.#own = new Set(files.map((file) => `./${file}`));
  }

  /** chunk-loader/one-copy */
  readonly import = (specifier: string): Promise<Exports> =>
    this.#loaded.getOrInsertComputed(specifier, () => {
      const loading = this.#load(specifier);
      loading.catch(() => this.#loaded.delete(specifier)); // no descriptor may have been free
      return loading;
    });

  /** Writes the missing parts of the cache. */
  save(): void {
    for (const [path, script] of this.#unsaved) {
      const [data, checksum] = [script.createCachedData(), Buffer.alloc(CHECKSUM_BYTES)];
      checksum.writeUInt32BE(crc32(data));
      const temporary = `${path}.${process.pid}-${threadId}`;
      try {
        writeFileSync(temporary, Buffer.concat([data, checksum]));
        renameSync(temporary, path);
      } catch {
        break; // the disk is full or read-only, and the node works without a cache
      }
    }
    this.#unsaved.clear();
  }

  async #load(specifier: string): Promise<Exports> {
    if (this.#own.has(specifier)) return await this.#run(specifier.slice("./".length));
    // An `import` would also load what its getters load.
    const builtin = process.getBuiltinModule(specifier);
    if (builtin !== undefined) return Object.create(builtin, { default: { value: builtin } }) as Exports;
    return (await import(specifier.startsWith("./") ? new URL(specifier, this.#base).href : specifier)) as Exports;
  }

  async #run(file: string): Promise<Exports> {
    const url = new URL(file, this.#base);
    const source = readFileSync(url);
    const { imports, code } = scriptOf(source.toString());
    const imported: Exports[] = [];
    for (const specifier of imports) imported.push(await this.import(specifier));
    // chunk-loader/same-source. The URL is part of the cached code.
    const path = join(this.#cache, `${file}-${crc32(source, crc32(url.href + process.version)).toString(16)}`);
    const cachedData = readCached(path);
    const script = new Script(code, { filename: url.href, ...(cachedData && { cachedData }) });
    if (cachedData === undefined || script.cachedDataRejected === true) {
      if (this.#unsaved.size === 0) setTimeout(() => this.save(), SAVE_MS).unref();
      this.#unsaved.set(path, script);
    }
    return (script.runInThisContext() as ChunkFunction)(imported, this.import, url.href); // see `scriptOf`
  }
}

/** chunk-loader/same-source */
function readCached(path: string): Buffer | undefined {
  try {
    const stored = readFileSync(path);
    const data = stored.subarray(0, -CHECKSUM_BYTES);
    return crc32(data) === stored.readUInt32BE(data.length) ? data : undefined;
  } catch {
    return undefined; // it is missing, or too short
  }
}
