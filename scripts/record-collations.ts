/**
 * Measures the orders of ICU and of the GNU C library, and writes them to `src/sql/values/collation/recorded-tables.ts`.
 * Indexes depend on those tables (collation/frozen-tables), so a newer library needs a second set beside them.
 * Usage: `node scripts/record-collations.ts PATH/libicui18n.so.78 TEMPORARY_DIRECTORY`, on Debian 12 with `locales`.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { packLists } from "../src/sql/values/collation/packed-numbers.ts";
import { icuRecorder } from "./collation/icu-recorder.ts";
import { libcRecorder } from "./collation/libc-recorder.ts";
import type { Element, ObservedOrder, Recorder } from "./collation/observed-order.ts";

type Units = ObservedOrder["units"];
const LEVELS = [0, 1, 2, 3];

/** The identifier of each weight of a level, in their order: that of the root's weight for the same characters, or a new one. */
function identifiersOf(units: Units, root: Units, level: number): ReadonlyMap<number, number> {
  const votes = new Map<number, Map<number, number>>();
  for (const [unit, elements] of units) {
    const others = root.get(unit);
    for (const [i, { [level]: weight = 0 }] of elements.entries()) {
      if (weight === 0) continue;
      const own = votes.getOrInsertComputed(weight, () => new Map());
      const id = others?.[i]?.[level] ?? 0;
      if (id !== 0) own.set(id, (own.get(id) ?? 0) + 1);
    }
  }
  const pairs = [...votes].flatMap(([weight, own]) => [...own].map(([id, count]) => ({ weight, id, count })));
  const [chosen, taken] = [new Map<number, number>(), new Set<number>()];
  for (const { weight, id } of pairs.sort((a, b) => b.count - a.count)) {
    if (chosen.has(weight) || taken.has(id)) continue;
    chosen.set(weight, id);
    taken.add(id);
  }
  let last = root.values().reduce((most, elements) => Math.max(most, ...elements.map((it) => it[level] ?? 0)), 0);
  return new Map([...votes.keys()].sort((a, b) => a - b).map((weight) => [weight, chosen.get(weight) ?? ++last]));
}

const isSame = (a: readonly Element[], b: readonly Element[] | undefined): boolean =>
  a.length === b?.length && a.every((element, i) => element.every((weight, level) => weight === b[i]?.[level]));

/** The format is that of `weight-table.ts`. */
function tableOf(observed: Units, root: Units): { readonly units: Units; readonly text: string } {
  const ids = LEVELS.map((level) => identifiersOf(observed, root, level));
  const renamed = (element: Element): Element => element.map((weight, level) => ids[level]?.get(weight) ?? 0);
  const changed = [...observed]
    .map(([unit, elements]) => [unit, elements.map(renamed)] as const)
    .filter(([unit, elements]) => !isSame(elements, root.get(unit)))
    .map(([unit, elements]) => ({ unit, elements, points: Array.from(unit, (it) => it.codePointAt(0) ?? 0) }))
    .sort((a, b) => (a.points.length - b.points.length) * 2 ** 21 + (a.points[0] ?? 0) - (b.points[0] ?? 0));
  const lists = [
    changed.map(({ points }) => points.length),
    changed.map(({ points }) => points[0] ?? 0),
    changed.flatMap(({ points }) => points.slice(1)),
    changed.map(({ elements }) => elements.length),
    ...LEVELS.map((level) => changed.flatMap(({ elements }) => elements.map((element) => element[level] ?? 0))),
    ...ids.map((level) => [...level.values()]),
  ];
  return { units: new Map(changed.map(({ unit, elements }) => [unit, elements])), text: packLists(lists) };
}

const wrapped = (text: string): string => `\`\n${text.replace(/.{120}/g, "$&\n")}\``;

function source(name: string, { locales }: Recorder): string {
  let root: Units = new Map();
  const tables = [...Map.groupBy(locales, ([, observe]) => observe)].map(([observe, entries], i) => {
    const { units, options } = observe();
    const table = tableOf(units, root);
    if (i === 0) root = table.units;
    const names = entries.map(([locale]) => locale).join(" ");
    console.log(name, entries[0]?.[0], table.text.length);
    return `  [\n    ${wrapped(names)},\n    "${options}",\n    ${wrapped(table.text)},\n  ],\n`;
  });
  return `\nexport const ${name}: readonly RecordedTable[] = [\n${tables.join("")}];\n`;
}

const header = `/** Written by \`scripts/record-collations.ts\` from ICU 78 and glibc 2.36. Never change it (collation/frozen-tables). */

/** The first of a list is the root, and the others have their differences from it. */
export type RecordedTable = readonly [locales: string, options: string, weights: string];
`;

if (import.meta.main) {
  const [icuPath = "", directory = ""] = process.argv.slice(2);
  writeFileSync(
    join(import.meta.dirname, "../src/sql/values/collation/recorded-tables.ts"),
    header + source("icuTables", icuRecorder(icuPath)) + source("libcTables", libcRecorder(directory)),
  );
}
