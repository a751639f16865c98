/** Turns a chunk of the bundle into a script, for `chunk-loader.ts`. It knows only the bundler's forms. */

export interface ChunkScript {
  /** The specifiers of its static imports, in order. */
  readonly imports: readonly string[];
  /** Evaluates to a `ChunkFunction`. Each line has the number that it has in the chunk. */
  readonly code: string;
}

export type Exports = Readonly<Record<string, unknown>>;

export type ChunkFunction = (
  imports: readonly Exports[],
  importLater: (specifier: string) => Promise<Exports>,
  url: string,
) => Exports;

const RENAMED = /([\w$]+) as ([\w$]+)/g;

/** Exports are copied, so a chunk must not assign to one later. `scripts/lib/node-chunks.ts` checks that. */
export function scriptOf(chunk: string): ChunkScript {
  const imports: string[] = [];
  const statement = /import (?:(.+) from )?"([^"]+)";\n/y;
  let [head, from] = ["", 0];
  for (let found = statement.exec(chunk); found !== null; found = statement.exec(chunk)) {
    const [, clause = "", specifier = ""] = found;
    head += `const ${patternOf(clause)} = $imports[${imports.push(specifier) - 1}];\n`;
    from = statement.lastIndex;
  }
  const last = chunk.lastIndexOf("\n", chunk.length - 2) + 1;
  const [exported, names = ""] = /^export \{(.*)\};\n$/.exec(chunk.slice(last)) ?? [];
  const body = chunk
    .slice(from, exported === undefined ? undefined : last)
    .replaceAll('import("', '$import("')
    .replaceAll("import.meta.url", "$importUrl");
  const fields = names.replaceAll(RENAMED, "$2: $1");
  return {
    imports,
    code: `(function ($imports, $import, $importUrl) { "use strict"; ${head}${body}return {${fields}}; })`,
  };
}

/** For `one, { two as three }` it is `{ default: one, two: three }`. */
function patternOf(clause: string): string {
  if (clause.startsWith("* as ")) return clause.slice("* as ".length);
  const [, first, names = ""] = /^([\w$]+)?(?:, )?(?:\{(.*)\})?$/.exec(clause) ?? [];
  return `{${first === undefined ? "" : ` default: ${first},`}${names.replaceAll(RENAMED, "$1: $2")}}`;
}
