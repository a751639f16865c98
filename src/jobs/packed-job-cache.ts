/**
 * Remembers what loading a job's file has given, so that a job for the nodes is submitted without a local process.
 *
 * packed-cache/same-source. An entry is found by the hash of the source, so a changed file never has one.
 * packed-cache/self-contained. A file may compute its paths from the date, or from other files. So only one is cached
 *     that imports nothing but `althing/mapreduce`, and names no global that can reach beyond the process's memory.
 */
import { randomUUID } from "node:crypto";
import { readFileSync, realpathSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { deserialize, serialize } from "node:v8";
import type { StageDescription } from "../mapreduce/master/task-messages.ts";
import { executorModule } from "./executor-process.ts";
import type { PackedProgram } from "./shipped-commands.ts";
import { hashOf } from "./shipped-program.ts";

export interface PackedJob {
  readonly stages: readonly StageDescription[];
  readonly packed: PackedProgram;
}

const OWN_IMPORT = /^import [\w\s,{}*]+ from ["']althing\/mapreduce["']/gm;
const HARMLESS_GLOBAL =
  /^(Array|BigInt|Boolean|Buffer|DataView|Infinity|Iterator|JSON|Map|Math|NaN|Number|Object|Promise|RegExp|Set|String|Symbol|Text..coder|URL|\w*Error|\w+Array|..codeURI\w*|is(NaN|Finite)|parse(Int|Float)|undefined)$/;
/** No globals, but they lead to other modules, to chance, to the locale, or to `Function`. */
const OTHER_WAY_OUT = /^(import|require|module|run|random|localeCompare|toLocale\w+|constructor)$/;

/** packed-cache/self-contained. It also counts words in comments and strings, which only costs a process. */
function isSelfContained(source: string): boolean {
  return (source.replaceAll(OWN_IMPORT, "").match(/[\w$]+/g) ?? []).every((word) =>
    Object.hasOwn(globalThis, word) ? HARMLESS_GLOBAL.test(word) : !OTHER_WAY_OUT.test(word),
  );
}

/** The entry of one file, as it is now. */
export class PackedJobEntry {
  readonly #path: string;
  readonly #source: string;

  /** `cache`: a directory that only this user can write. Undefined: the file cannot be cached, or not be read. */
  static of(file: string, cache: string): PackedJobEntry | undefined {
    try {
      const [source, real] = [readFileSync(file, "utf8"), realpathSync(file)];
      if (!isSelfContained(source)) return undefined;
      const build = [executorModule, statSync(executorModule).ctimeMs, process.version];
      const key = hashOf(JSON.stringify([source, file, real, build]));
      return new PackedJobEntry(join(cache, `job-${key}`), source); // packed-cache/same-source
    } catch {
      return undefined; // loading it reports the error
    }
  }

  private constructor(path: string, source: string) {
    this.#path = path;
    this.#source = source;
  }

  read(): PackedJob | undefined {
    try {
      return deserialize(readFileSync(this.#path)) as PackedJob; // written by `write`
    } catch {
      return undefined; // it is missing, or was cut short by a crash
    }
  }

  /** packed-cache/same-source. False if the file has changed before an executor loaded it. */
  matches({ packed }: PackedJob): boolean {
    return "text" in packed && packed.text.includes(`"source":${JSON.stringify(this.#source)},`);
  }

  write(job: PackedJob): void {
    if (!this.matches(job)) return;
    const temporary = `${this.#path}.${randomUUID()}`;
    try {
      writeFileSync(temporary, serialize(job));
      renameSync(temporary, this.#path);
    } catch {
      // The disk is full, and the job works without the cache.
    }
  }
}
