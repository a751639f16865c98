/** Each concept has one flag in all commands. These tables let a usage error name that flag. */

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

/** Flags that were renamed in one command, because they have another meaning in other commands. */
const renamed: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  demo: { "--seconds": "--timeout" },
  "kv elect": { "--listen": "--observe" },
  "ring plan": { "--nodes": "--current", "--weight": "--reweight" },
  "fs snapshot": { "--remove": "--delete" },
};

/** The flag that replaces `flag` in the command at `path`, for example `ring plan`. The command may not have it. */
export function replacementOf(path: string, flag: string): string | undefined {
  return renamed[path]?.[flag] ?? Object.keys(synonyms).find((name) => synonyms[name]?.includes(flag) === true);
}
