/** Loads the demo's input: text files that the user names, or the documentation that is installed with the package. */
import { isUtf8 } from "node:buffer";
import { readdir, readFile, stat } from "node:fs/promises";
import path from "node:path";
import { CliFailure } from "../failure.ts";
import { mainFile } from "../invocation.ts";
import { showBytes } from "../show.ts";

export interface InputFile {
  /** Relative to the input directory, with `/` as the separator. */
  readonly name: string;
  readonly text: string;
}

export interface DemoInput {
  readonly source: string;
  readonly files: readonly InputFile[];
  readonly bytes: number;
  /** Files that are empty, are not UTF-8 text, or exceed the limits. */
  readonly skipped: number;
}

const FILES_MAX = 200;
const BYTES_MAX: number = 4 * 1024 * 1024;

/** Reads files in name order, up to 200 files and 4 MiB. Fails if they contain fewer than two different words. */
export async function loadInput(given: string | undefined): Promise<DemoInput> {
  const source = given ?? path.join(path.dirname(mainFile()), "..", "..", "docs");
  const isDirectory = (await stat(source)).isDirectory();
  const directory = isDirectory ? source : path.dirname(source);
  const names = isDirectory ? (await readdir(source, { recursive: true })).sort() : [path.basename(source)];
  const files: InputFile[] = [];
  let bytes = 0;
  let skipped = 0;
  for (const name of names) {
    if (given === undefined && !/^(?!internals|.*node_modules).*\.md$/.test(name)) continue;
    const info = await stat(path.join(directory, name)).catch(() => undefined); // a dangling symbolic link
    if (info?.isFile() !== true) continue;
    const fits = info.size > 0 && bytes + info.size <= BYTES_MAX && files.length < FILES_MAX;
    const content = fits ? await readFile(path.join(directory, name)) : undefined;
    if (content === undefined || !isUtf8(content) || content.includes(0)) {
      skipped++;
      continue;
    }
    files.push({ name: name.split(path.sep).join("/"), text: content.toString() });
    bytes += content.length;
  }
  if (countWords(files).size < 2) {
    const reason = `it has no UTF-8 text file of at most ${showBytes(BYTES_MAX)} with two different words`;
    throw new CliFailure("usage", `Cannot use ${source} as input: ${reason}`, { next: "choose another --input" });
  }
  return { source, files, bytes, skipped };
}

/** The first `limit` non-empty lines, by `FILE:LINE`, each cut to 500 characters. */
export function linesOf(files: readonly InputFile[], limit: number): ReadonlyMap<string, string> {
  const lines = new Map<string, string>();
  for (const { name, text } of files) {
    for (const [index, line] of text.split("\n").entries()) {
      if (lines.size === limit) return lines;
      if (line.trim() !== "") lines.set(`${name}:${index + 1}`, line.slice(0, 500).toWellFormed());
    }
  }
  return lines;
}

/** A reference word count that shares no code with the MapReduce library. */
export function countWords(files: readonly InputFile[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { text } of files) {
    for (const [word] of text.matchAll(/[\p{L}\p{N}\p{M}_]+/gu)) counts.set(word, (counts.get(word) ?? 0) + 1);
  }
  return counts;
}
