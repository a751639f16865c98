/** Checks the arguments of formats, which JavaScript would silently ignore, as the second of `lines("a", "b")`. */
import { AlthingError } from "../base/errors.ts";

/** `extra` holds the arguments after the paths of a format that has no options. Throws REQUEST_INVALID. */
export function inputPaths(
  format: string,
  paths: string | readonly string[],
  extra?: readonly unknown[],
): readonly string[] {
  const all = [paths].flat();
  check(format, all, extra, "a path or an array of paths");
  return all;
}

/** As `inputPaths`. */
export function outputPath(format: string, path: string | undefined, extra?: readonly unknown[]): string | undefined {
  check(format, path === undefined ? [] : [path], extra, "a path");
  return path;
}

function check(
  format: string,
  paths: readonly unknown[],
  extra: readonly unknown[] | undefined,
  expected: string,
): void {
  const invalid = (reason: string): AlthingError =>
    new AlthingError("REQUEST_INVALID", `Cannot call ${format}(): ${reason}`);
  if (paths.some((path) => typeof path !== "string")) {
    const next = extra === undefined ? `; the options come second, as in ${format}(undefined, { … })` : "";
    throw invalid(`expected ${expected}, or undefined${next}`);
  }
  // `paths.map(lines)` passes an index.
  if (extra?.[0] !== undefined && typeof extra[0] !== "number")
    throw invalid(`it has no options, and takes only ${expected}`);
}
