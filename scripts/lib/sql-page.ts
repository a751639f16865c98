/** The reference page of SQL's features, generated from `test/sql/features.ts`, whose statements a test runs. */
import { allFunctions } from "../../src/sql/functions/function-catalog.ts";
import { sessionFunctions } from "../../src/sql/execution/session-functions.ts";
import { type SqlFeature, sqlFeatures, testedFeatures } from "../../test/sql/features.ts";

export const sqlPagePath = "docs/reference/sql.md";

/** The text of the page, with a line feed at its end. */
export function sqlPage(): string {
  const lines = [
    "# What SQL has",
    "",
    "<!-- Written by scripts/generate.ts from test/sql/features.ts. A test runs each example here and on PostgreSQL 15. -->",
    "",
    "Every example works on PostgreSQL 15. Those without a mark under Althing are refused with an error that names the feature; nothing is ignored. The column for CockroachDB",
    "is what the documentation of its version 24.1 says; it is empty where that says nothing. [The guide](../guide/sql.md) begins at the beginning.",
  ];
  for (const [area, features] of Object.entries(sqlFeatures)) {
    lines.push(
      "",
      `## ${area}`,
      "",
      "| | Althing | CockroachDB | Example |",
      "|---|:-:|:-:|---|",
      ...features.map(row),
    );
  }
  lines.push("", "## Clients and the protocol", "", "| | Test |", "|---|---|");
  lines.push(...testedFeatures.map(({ name, file, title }) => `| ${name} | [${title}](../../${file}) |`));
  return `${[...lines, ...functionLines()].join("\n")}\n`;
}

/** From the tables that the binder reads. */
function functionLines(): readonly string[] {
  const named = (...types: readonly string[]): readonly string[] =>
    allFunctions.flatMap(({ name, type }) => (types.includes(type) && /^\w/.test(name) ? name : []));
  const groups = {
    Values: named("scalar"),
    Sets: named("set"),
    Aggregates: named("aggregate"),
    Windows: named("window"),
    "Of the session": [...sessionFunctions().keys()].filter((name) => !name.startsWith("althing_")),
  };
  return [
    "",
    "## Functions",
    "",
    "Other functions of PostgreSQL 15 are refused by their name. In a query over the catalog all of them work.",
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
