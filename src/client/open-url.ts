/** The URLs of `open()`, which the command line accepts too. */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { BRANCH_NAME_RULE, isBranchName } from "../access/branch-name.ts";
import { AlthingError } from "../base/errors.ts";
import { redactedUrl } from "../base/redacted-url.ts";

/** `branch`: from `?branch=NAME`. */
export type OpenTarget = Place & { readonly branch?: string };

type Place =
  | { readonly type: "memory" }
  /** `dir` is absolute. */
  | { readonly type: "directory"; readonly dir: string }
  | { readonly type: "cluster"; readonly endpoints: string };

/** `base` is the directory of relative paths. The caller validates endpoints. Fails with CONFIG_INVALID. */
export function parseOpenUrl(url: unknown, base: string): OpenTarget {
  const invalid = (reason: string, cause?: unknown): AlthingError => {
    const shown = typeof url === "string" ? JSON.stringify(redactedUrl(url)) : String(url);
    const next = 'write "memory:", "file:DIRECTORY", or endpoints such as "127.0.0.1:7400,127.0.0.1:7410"';
    return new AlthingError("CONFIG_INVALID", `Cannot open ${shown}: ${reason}; ${next}`, { cause });
  };
  if (typeof url !== "string" || url.trim() === "") throw invalid("it is not a URL");
  const [place, branch] = splitBranch(url);
  const found = placeOf(place, base, invalid);
  if (branch === undefined) return found;
  if (!isBranchName(branch)) throw invalid(`it names no branch: ${BRANCH_NAME_RULE}`);
  if (found.type === "memory") throw invalid("a new database in memory has no branches");
  return { ...found, branch };
}

/** The URL without `?branch=NAME`, and that name, unless it is `main`. */
export function splitBranch(url: string): readonly [place: string, branch: string | undefined] {
  const [, place = url, branch] = /^(.*?)\?branch=(.*)$/s.exec(url) ?? [];
  return [place, branch === "main" ? undefined : branch];
}

function placeOf(url: string, base: string, invalid: (reason: string, cause?: unknown) => AlthingError): Place {
  const [, scheme, rest = ""] = /^(memory|file):(.*)$/is.exec(url) ?? [];
  if (scheme === undefined) {
    if (/^(?:[./\\~]|[a-z]:[\\/](?!\/))/i.test(url)) throw invalid("a path needs the prefix file:");
    return { type: "cluster", endpoints: url };
  }
  // Otherwise a parameter would silently become part of a directory's name.
  if (/[?#]/.test(rest)) throw invalid("its only parameter is branch");
  if (scheme.toLowerCase() === "memory") {
    if (rest !== "") throw invalid("nothing may follow memory:");
    return { type: "memory" };
  }
  if (rest === "") throw invalid("it names no directory");
  try {
    return { type: "directory", dir: resolve(base, rest.startsWith("//") ? fileURLToPath(url) : rest) };
  } catch (cause) {
    throw invalid("after file:// comes an absolute path, as in file:///var/lib/app", cause);
  }
}
