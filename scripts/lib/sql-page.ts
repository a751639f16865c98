/** The reference page of SQL's features, generated from `test/sql/features.ts`, whose statements a test runs. */

import { sessionFunctions } from "../../src/sql/execution/session-functions.ts";
import { allFunctions } from "../../src/sql/functions/function-catalog.ts";
import { systemCatalog, tableFunctionNames } from "../../src/sql/system/system-catalog.ts";
import { type SqlFeature, sqlFeatures, testedFeatures } from "../../test/sql/features.ts";

export const sqlPagePath = "docs/reference/sql.md";

/** Returns the page's Markdown, with a trailing newline. */
export function sqlPage(): string {
  const lines = [
    "# SQL compatibility",
    "",
    "<!-- Written by scripts/generate.ts from test/sql/features.ts. A test runs each example here and on PostgreSQL 17. -->",
    "",
    "Every example works on PostgreSQL 17. Althing rejects those without a check mark, with an error that names the feature.",
    "The CockroachDB column follows the documentation of version 24.1, and is empty where that has no information. See",
    "[the SQL guide](../guide/sql.md) for an introduction.",
  ];
  for (const [area, features] of Object.entries(sqlFeatures)) {
    lines.push(
      "",
      `## ${area}`,
      "",
      "| Feature | Althing | CockroachDB | Example |",
      "|---|:-:|:-:|---|",
      ...features.map(row),
    );
  }
  lines.push("", "## Clients and the protocol", "", "| Feature | Test |", "|---|---|");
  lines.push(...testedFeatures.map(({ name, file, title }) => `| ${name} | ${title} (\`${file}\`) |`));
  return `${[...lines, ...functionLines()].join("\n")}\n`;
}

/** Lists the functions from the binder's tables. */
function functionLines(): readonly string[] {
  const named = (...types: readonly string[]): readonly string[] =>
    allFunctions().flatMap(({ name, type }) => (types.includes(type) && /^\w/.test(name) ? name : []));
  const groups = {
    Scalar: named("scalar"),
    "Set-returning": [...named("set"), ...tableFunctionNames],
    Aggregate: named("aggregate"),
    Window: named("window"),
    Session: [...sessionFunctions.keys()].filter((name) => !name.startsWith("althing_")),
    "System information and administration": [...systemCatalog.functions.values()]
      .flat()
      .filter(({ name, extension }) => extension === undefined && !sessionFunctions.has(name) && !name.includes("."))
      .map(({ name }) => name),
  };
  return [
    "",
    "## Functions",
    "",
    "[Extensions and triggers](../guide/sql-features.md) have further functions. Other functions of",
    "PostgreSQL 17 fail with 0A000.",
    ...Object.entries(groups).flatMap(([group, names]) => [
      "",
      `**${group}:** ${[...new Set(names)]
        .sort()
        .map((name) => `\`${name}\``)
        .join(", ")}`,
    ]),
  ];
}

const marks = { yes: "✓", partly: "partly", no: "no" } as const;

function row({ name, sql, refused, cockroachdb }: SqlFeature): string {
  const theirs = cockroachdb === undefined ? "" : marks[cockroachdb];
  return `| ${name} | ${refused === undefined ? "✓" : ""} | ${theirs} | \`${sql.replaceAll("|", "\\|")}\` |`;
}
