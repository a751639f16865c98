/**
 * The arguments of input and output formats. JavaScript can pass options to a format that has none, or options in place
 * of the path. Both would be ignored, as would the second file of `lines("a.txt", "b.txt")`.
 */
import { AlthingError } from "../base/errors.ts";

/** `extra` holds the arguments after the last one that `format` has. Throws REQUEST_INVALID. */
export function inputPaths(
  format: string,
  paths: string | readonly string[],
  extra: readonly unknown[] = [],
): readonly string[] {
  const all = [paths].flat();
  check(format, all, extra, "a path or an array of paths");
  return all;
}

/** As `inputPaths`. */
export function outputPath(format: string, path: string | undefined, extra: readonly unknown[]): string | undefined {
  check(format, path === undefined ? [] : [path], extra, "a path");
  return path;
}

function check(format: string, paths: readonly unknown[], [extra]: readonly unknown[], expected: string): void {
  const invalid = (why: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot call ${format}(): ${why}`);
  if (paths.some((path) => typeof path !== "string")) throw invalid(`expected ${expected}, or undefined`);
  // `paths.map(lines)` passes an index.
  if (extra !== undefined && typeof extra !== "number") throw invalid(`it has no options, and takes only ${expected}`);
}
