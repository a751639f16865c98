/**
 * Fingerprints of the stored and wire formats, taken from the source text. A module's fingerprint covers, in order:
 * its declarations of `base/codec.ts`; its calls of `ByteWriter`, `ByteReader` and `DataView`; its protobuf fields; its
 * version, magic and tag constants; its table of short field names; and the fields of the types that it parses from
 * JSON, with all types that these refer to.
 *
 * Comments do not count, nor do local names and control flow outside declarations.
 * So a new meaning of unchanged bytes is not detected, and a
 * refactoring that reorders calls is.
 */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { supportedVersions } from "../../src/config/cluster-version.ts";
import { filesBelow, root } from "./repository.ts";

export const formatsPath = "test/repository/formats.txt";

type Sources = ReadonlyMap<string, string>;

/** The directories whose bytes reach a disk or another node. Client protocols are defined by their own standards. */
const LAYERS =
  /^src\/(access|backup|consensus|coordination|database|fs|group|host\/(lmdb|network)|import|jobs|keyspace|mapreduce|node|ring|saga|server|sql|storage|tm|txn)\//;

/** A constant of a module. In formatted code it ends before the next line that starts with a letter. */
const CONSTANT = /^(?:export )?const [^]*?(?=^[a-z]|(?![^]))/gm;
const LIMIT = /^(?:export )?const [A-Z_]*(?:MAX|MIN|MS|BYTES|ROWS)\b/;
const BYTE_CALL =
  /\.(?:u8|u16|u32|u53|u64|f64|varint|raw|rawText|bytes|text|[gs]et(?:Big)?(?:Uint|Int|Float)\d+)\((?:\d\w*(?=[,)]))?/g;
const PROTOBUF_FIELD = /\b(?:field|repeated)\(\d+, [^,)]+/g;
const VERSION_CONSTANT = /\bconst (?:[A-Z_]+_)?(?:VERSION|FORMAT|MAGIC)(?:: \w+)? = [^;/]+;/g;
/** Numbers and tables that a module with a codec may use as tags, unless they are limits or durations. */
const TAG =
  /^(?:export )?const (?![A-Z_]*(?:MAX|MIN|MS|BYTES|ROWS)\b)\w+ = (?:\d\w*;|(?:\{[^{}()]*\}|\[[^[\]()]*\]) as const)|\bcase \d+:/gm;
const TAG_TABLE = /^(?:export )?const [A-Z]\w+ = \{[\w\s:,]*\d,?\s*\} as const/gm;
const SHORT_NAMES = /^const shortNames\b[^]*?^\};/gm;
const JSON_TYPE =
  /JSON\.parse\(.*\) as ([^;\n]+)|\b(?:decode|decodeCatalogValue|jsonOf|objectOf|parseStored|unpack|SessionRows)<([^(\n]+)>|\bc\.json<(.+?)>\(/g;

/** The fingerprint of each module that has a format, by path. */
export function fingerprints(given: Sources): ReadonlyMap<string, string> {
  const sources = new Map(
    [...given].map(([path, text]) => [path, text.replace(/\/\*[^]*?\*\/|(?:^|\s)\/\/ .*/gm, "")]),
  );
  const found = new Map<string, string>();
  for (const [path, text] of sources) {
    if (!LAYERS.test(path)) continue;
    const all = (pattern: RegExp): readonly string[] => text.match(pattern) ?? [];
    const calls = /\b(?:ByteWriter|ByteReader|DataView)\b/.test(text) ? all(BYTE_CALL) : [];
    // Declarations refer to other constants by name, so all of them count.
    const declared = /^import \* as c .*\/codec\.ts/m.test(text) ? all(CONSTANT).filter((one) => !LIMIT.test(one)) : [];
    const codec = [...declared, ...calls, ...all(PROTOBUF_FIELD)];
    const roots = [...text.matchAll(JSON_TYPE)].map(([, cast, argument, sent]) => cast ?? argument ?? sent ?? "");
    const types = typesReachedFrom(roots.join(" "), path, sources, new Set());
    const tags = [...all(codec.length > 0 ? TAG : TAG_TABLE), ...all(SHORT_NAMES)];
    const parts = [...codec, ...tags, ...all(VERSION_CONSTANT), ...types];
    const normalized = parts.join("\n").replace(/\b(?:export|readonly)\b|[\s,;|]/g, "");
    if (parts.length > 0) found.set(path, hash("sha256", normalized).slice(0, 12));
  }
  return found;
}

/** The declarations of the types that `text`, in the module `path`, names directly or indirectly. */
function typesReachedFrom(text: string, path: string, sources: Sources, seen: Set<string>): readonly string[] {
  return (text.match(/\b[A-Z]\w+/g) ?? []).flatMap((name) => {
    if (seen.has(`${path} ${name}`)) return [];
    seen.add(`${path} ${name}`);
    const source = sources.get(path) ?? "";
    // In formatted code a declaration ends before the next line that starts with a letter.
    const [declaration] =
      new RegExp(`^(?:export )?(?:interface|type) ${name}\\b[^]*?(?=^[a-z]|(?![^]))`, "m").exec(source) ?? [];
    if (declaration !== undefined) return [declaration, ...typesReachedFrom(declaration, path, sources, seen)];
    const [, from] =
      new RegExp(`^import (?:type )?\\{[^}]*\\b${name}\\b[^}]*\\} from "(\\.[^"]+)"`, "m").exec(source) ?? [];
    return from === undefined ? [] : typesReachedFrom(name, posix.join(posix.dirname(path), from), sources, seen);
  });
}

const read = (path: string): string => readFileSync(join(root, path), "utf8");

/** The file as it should be for the present source. */
export function formatsFile(): string {
  const isModule = (path: string): boolean => path.endsWith(".ts") && !/\.test\.ts$|\/testing\//.test(path);
  const sources = new Map(filesBelow("src", isModule).map((path) => [path, read(path)]));
  const lines = [...fingerprints(sources)].map(([path, fingerprint]) => `${path} ${fingerprint}\n`).sort();
  const header = "# Generated by `npm run generate formats`. See CONTRIBUTING.md, Changing a format.";
  return `${header}\ncluster-version ${supportedVersions.max}\n${lines.join("")}`;
}

/** The first words of the lines in which two such files differ. */
export function changedFormats(before: string, after: string): readonly string[] {
  const [old, now] = [new Set(before.split("\n")), new Set(after.split("\n"))];
  const differing = [...old, ...now].filter((line) => old.has(line) !== now.has(line));
  return [...new Set(differing.map((line) => line.split(" ")[0] ?? ""))];
}

/** Whether a release has shipped this cluster version. `guide` has the table of versions, `changelog` the releases. */
export function isReleased(version: number, guide: string, changelog: string): boolean {
  const [, release] = new RegExp(`^\\| ${version} \\| (\\S+) \\|`, "m").exec(guide) ?? [];
  if (release === undefined) throw new Error(`Cannot find cluster version ${version} in docs/guide/upgrades.md`);
  return changelog.split("\n").some((line) => line.split(" ")[1] === release && /^## (?!.*unreleased)/.test(line));
}

/** For `npm run generate`. Fails if a format has changed although the newest cluster version is released. */
export function refreshedFormats(): string {
  const file = formatsFile();
  const changed = changedFormats(read(formatsPath), file);
  const isFrozen = isReleased(supportedVersions.max, read("docs/guide/upgrades.md"), read("CHANGELOG.md"));
  if (changed.length === 0 || !isFrozen || process.env["ALTHING_SAME_FORMATS"] === "1") return file;
  throw new Error(
    `Cannot refresh ${formatsPath}: cluster version ${supportedVersions.max} is released, and the formats of ` +
      `${changed.join(", ")} have changed. Add a gate with a new cluster version (CONTRIBUTING.md), or set ` +
      "ALTHING_SAME_FORMATS=1 if the bytes are the same.",
  );
}
