/** Each concept has one flag in all commands. This table lets a usage error name that flag. */

/** Other spellings of a concept, by the flag that all commands use. No command may define one of them. */
export const synonyms: Readonly<Record<string, readonly string[]>> = {
  "--endpoints": ["--endpoint", "--url", "--host", "--hosts", "--server"],
  "--dir": ["--to", "--folder", "--directory", "--data-dir"],
  "--timeout": ["--deadline", "--timeout-ms", "--command-timeout"],
  "--output": ["--out", "--target"],
  "--json": ["--format", "--write-out"],
  "--limit": ["--count", "--max", "--records"],
  "--descend": ["--reverse", "--desc"],
  "--rev": ["--revision"],
  "--force": ["--overwrite", "--yes"],
};

/** The flag that means the same as `flag`. A command may not have it. */
export function replacementOf(flag: string): string | undefined {
  return Object.keys(synonyms).find((name) => synonyms[name]?.includes(flag) === true);
}
