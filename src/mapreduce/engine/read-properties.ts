/**
 * Finds the properties of its record that a map reads, so that a format can omit the others.
 *
 * map/unread-properties. A property is omitted only if the map cannot notice. So each mention of the parameter in the
 *     map's source must be `row.name`, `row["name"]` or a destructuring of names. The source is not parsed: a mention
 *     in a string, a comment or another scope counts too, which can only add properties.
 */

const PART = "[\\p{ID_Continue}$\\u200c\\u200d]";
const NAME = `[\\p{ID_Start}$_]${PART}*`;
const LITERAL = `"[^"\\\\]*"|'[^'\\\\]*'`;
const pattern = (source: string, flags = ""): RegExp => new RegExp(source, `u${flags}`);

/** For an arrow function, a method and a function. Node.js replaces types with spaces. */
const FIRST_PARAMETER = pattern(`^(?:function\\s+)?(?:${NAME})?\\s*\\(\\s*(?:(${NAME})|\\{([^{}]*)\\})\\s*,`);
/** These reach a parameter without its name, or spell the name differently. */
const INDIRECT = /\b(?:arguments|eval)\b|\\u/;
const BINDING = pattern(`^\\s*(${NAME}|${LITERAL})\\s*(?::\\s*${NAME}\\s*)?(?:=\\s*(?:${LITERAL}|\\d+)\\s*)?$`);
/** A call would receive the record as `this`. */
const ACCESS = pattern(
  `\\s*(?:\\??\\.\\s*(${NAME})(?!${PART})|(?:\\?\\.)?\\[\\s*(${LITERAL})\\s*\\])(?!\\s*(?:\\?\\.\\s*)?[(\`])`,
  "y",
);

/** Undefined: it may read any. */
export function readProperties(map: unknown): ReadonlySet<string> | undefined {
  const source = Function.prototype.toString.call(map);
  const [head, parameter, bindings] = FIRST_PARAMETER.exec(source) ?? [];
  if (head === undefined || INDIRECT.test(source)) return undefined;
  const found = parameter === undefined ? namesIn(bindings ?? "") : accesses(parameter, source.slice(head.length));
  const names = new Set<string>();
  for (const written of found) {
    const name = written !== undefined && /^["']/.test(written) ? written.slice(1, -1) : written;
    if (name === undefined || name in Object.prototype) return undefined;
    names.add(name);
  }
  return names;
}

/** As written. Undefined stands for anything else, such as a rest element. */
type Found = readonly (string | undefined)[];

const namesIn = (bindings: string): Found =>
  bindings.split(",").flatMap((binding) => (binding.trim() === "" ? [] : [BINDING.exec(binding)?.[1]]));

function accesses(parameter: string, body: string): Found {
  const name = parameter.replaceAll("$", "\\$");
  const declaration = `(?:const|let|var)\\s*\\{(?<bindings>[^{}]*)\\} *= *${name} *;`;
  const mentions = body.matchAll(pattern(`(?<!${PART})(?:${declaration}|${name}(?!${PART}))`, "g"));
  return [...mentions].flatMap(({ 0: mention, index, groups }) => {
    if (groups?.["bindings"] !== undefined) return namesIn(groups["bindings"]);
    ACCESS.lastIndex = index + mention.length;
    const [, dotted, quoted] = ACCESS.exec(body) ?? [];
    return [dotted ?? quoted];
  });
}
