/**
 * Packs the programs of a streaming job into one string, so that other machines can run them: the commands, and the
 * files in the user's directory that they need. These are the files that a command names, plus those added with
 * `--file`, like `-files` in Hadoop Streaming. All other programs must be installed on the nodes.
 */
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { delimiter, dirname, isAbsolute, join, relative, resolve, sep } from "node:path";
import { AlthingError } from "../base/errors.ts";

/** Two programs instead of a module. */
export interface StreamingCommands {
  readonly mapper: string;
  /** Undefined: what the mappers print is the output. */
  readonly reducer: string | undefined;
  /** Gets the sorted lines of one map, and prints fewer. */
  readonly combiner?: string | undefined;
  /** Where the programs run, so that `./map.py` means what it does in the shell. */
  readonly directory: string;
  /** Files and directories there that the programs need, and that no command names. */
  readonly files?: readonly string[] | undefined;
}

/** A program for other machines, or why it cannot be shipped. */
export type PackedProgram = { readonly text: string } | { readonly unshippable: string };

export interface ShippedCommands {
  readonly commands: Pick<StreamingCommands, "mapper" | "reducer" | "combiner">;
  readonly files: readonly { readonly name: string; readonly mode: number; readonly base64: string }[];
  /** Modification times of unshipped files, in `PATH` or absolute. A killed job must not resume with other ones. */
  readonly installed: readonly number[];
}

export const PROGRAM_BYTES_MAX: number = 32 * 1024 * 1024;
/** The worker of a node writes the files synchronously, and must not miss its heartbeats. */
export const PROGRAM_FILES_MAX = 10_000;
const DIRECTORIES_MAX = 2_000;
const LEVELS_MAX = 32;

/** Fails with NOT_FOUND if an added file does not exist, and with REQUEST_INVALID for an unclosed quote. */
export function packCommands(streaming: StreamingCommands): PackedProgram {
  const { mapper, reducer, combiner, directory, files: added = [] } = streaming;
  // An unset shell variable must not upload the whole directory, with its hidden files.
  if (added.includes("")) throw new AlthingError("NOT_FOUND", "Cannot send an empty path: name a file or a directory");
  // Also look inside a shell's command, and after `--flag=`.
  const words = [mapper, reducer, combiner].flatMap((command = "") => [
    ...splitCommand(command),
    ...command.split(/[\s"'|;&<>()=]+/),
    ...command.split(/["']/),
  ]);
  const named = words.filter((word) => !isAbsolute(word) && isFile(resolve(directory, word)));
  const paths = [
    ...named.map((word) => resolve(directory, word)),
    ...added.flatMap((path) => filesOf(directory, path)),
  ];
  const names = [...new Set(paths.map((path) => relative(directory, path)))].sort();
  const outside = names.find((name) => /^\.\.[/\\]/.test(name));
  if (outside !== undefined) return { unshippable: `it needs ${outside}, which is outside this directory` };
  if (names.length > PROGRAM_FILES_MAX) return { unshippable: `it has more than ${PROGRAM_FILES_MAX} files` };
  const excess = excessOf(names);
  if (excess !== undefined) return { unshippable: `it has ${excess}` };
  const found = names.map((name) => ({ name, stats: statSync(join(directory, name)) }));
  if (found.reduce((sum, { stats }) => sum + stats.size, 0) > PROGRAM_BYTES_MAX)
    return { unshippable: `its files have more than ${PROGRAM_BYTES_MAX / 2 ** 20} MiB` };
  const files = found.map(({ name, stats }) => ({
    name,
    mode: stats.mode & 0o777,
    base64: readFileSync(join(directory, name), "base64"),
  }));
  const searched = (process.env["PATH"] ?? "").split(delimiter);
  const installed = words
    .flatMap((word) => (isAbsolute(word) ? word : searched.map((entry) => resolve(directory, entry, word))))
    .filter(isFile)
    .map((path) => statSync(path).mtimeMs);
  const shipped: ShippedCommands = { commands: { mapper, reducer, combiner }, files, installed };
  return { text: JSON.stringify(shipped) };
}

/** Writes the files into the directory in which the programs then run. */
export function unpackCommands({ commands, files }: ShippedCommands, directory: string): StreamingCommands {
  const excess = excessOf(files.map(({ name }) => name));
  if (excess !== undefined) throw new AlthingError("DATA_CORRUPT", `Cannot run the job: its program has ${excess}`);
  mkdirSync(directory, { recursive: true });
  for (const { name, mode, base64 } of files) {
    const path = join(directory, name);
    // job-program/own-directory
    if (!path.startsWith(join(directory, sep)))
      throw new AlthingError("DATA_CORRUPT", "Cannot run the job: one of its files is outside its directory");
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, base64, { encoding: "base64", mode: (mode & 0o777) | 0o600 });
  }
  return { ...commands, directory };
}

/** Each directory costs the worker a system call, and each level a lookup in all of them. Undefined: within limits. */
function excessOf(names: readonly string[]): string | undefined {
  const directories = new Set<string>();
  for (const name of names) {
    const parts = name.split(sep, LEVELS_MAX + 1);
    if (parts.length > LEVELS_MAX) return `a path of more than ${LEVELS_MAX} levels`;
    for (let length = 1; length < parts.length; length++) directories.add(parts.slice(0, length).join(sep));
    if (directories.size > DIRECTORIES_MAX) return `more than ${DIRECTORIES_MAX} directories`;
  }
  return undefined;
}

/** Splits at spaces, with a shell's quotes and backslashes. No shell is involved: `|`, `*` and `$` are literal. */
export function splitCommand(command: string): readonly string[] {
  const words: string[] = [];
  let word: string | undefined;
  let quote: string | undefined;
  for (let i = 0; i < command.length; i++) {
    const character = command.charAt(i);
    if (character === "\\" && quote !== "'" && i + 1 < command.length) word = (word ?? "") + command.charAt(++i);
    else if (quote !== undefined) {
      if (character === quote) quote = undefined;
      else word = (word ?? "") + character;
    } else if (character === '"' || character === "'") {
      quote = character;
      word ??= "";
    } else if (/\s/.test(character)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else word = (word ?? "") + character;
  }
  if (quote !== undefined) throw new AlthingError("REQUEST_INVALID", `Cannot run ${command}: a quote is not closed`);
  return word === undefined ? words : [...words, word];
}

/** Returns the file, or all files below the directory. */
function filesOf(directory: string, added: string): readonly string[] {
  const path = resolve(directory, added);
  if (isFile(path)) return [path];
  try {
    const below = readdirSync(path, { recursive: true, encoding: "utf8" });
    return below.map((name) => join(path, name)).filter(isFile);
  } catch (cause) {
    throw new AlthingError("NOT_FOUND", `Cannot send ${added} with the job: it is neither a file nor a directory`, {
      cause,
    });
  }
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false; // most words are not paths, and some are too long for one
  }
}
