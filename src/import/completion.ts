/** The last steps of an import: the checksums of its tables, its sequences, and its materialized views. */
import { quotedName, quoteLiteral } from "../sql/functions/quote.ts";
import type { Attempt } from "./attempt.ts";
import { during } from "./import-error.ts";
import type { TableRow } from "./import-rows.ts";
import { nameOf, OWN_RELATIONS } from "./source-catalog.ts";
import type { SourceLink } from "./source-link.ts";
import { inParallel } from "./table-copy.ts";
import type { TargetSession } from "./target-session.ts";

export interface Comparison {
  readonly rows: number;
  readonly checksumMs: number | null;
  /** A description of each table that differs. */
  readonly differences: readonly string[];
}

/** The fast hash depends on the server's encoding and byte order. */
const hasSameHash = async (link: SourceLink, target: TargetSession): Promise<boolean> => {
  const probe = "select hashtextextended('a probe of 19 bytes', 0)::text";
  const isUtf8 = ["UTF8", "SQL_ASCII"].includes(await link.value("show server_encoding"));
  return isUtf8 && (await link.value(probe)) === (await target.run(probe))[0]?.[0];
};

function checksumQuery(table: TableRow, isFast: boolean): string {
  const text = `row(${table.columns.map(quotedName).join(", ")})::text`;
  const hash = isFast
    ? `hashtextextended(${text} collate "C", 0)`
    : `('x' || left(md5(convert_to(${text}, 'UTF8')), 16))::bit(64)::int8`;
  return `select count(*)::text, sum(${hash})::text from only ${nameOf(table)}`;
}

/** Compares the number of rows and the sum of their hashes, between a snapshot of the source and the present here. */
export async function compareTables(
  attempt: Attempt,
  snapshot: string,
  tables: readonly TableRow[],
): Promise<Comparison> {
  const startMs = performance.now();
  const differences: string[] = [];
  let rows = 0;
  let isFast: boolean | undefined;
  const largestFirst = tables.toSorted((a, b) => b.rows - a.rows);
  await inParallel(attempt, snapshot, largestFirst, async (table, link, target) => {
    isFast ??= await hasSameHash(link, target);
    const query = checksumQuery(table, isFast);
    const [[there = []], [here = []]] = await Promise.all([link.rows(query), target.run(query)]);
    rows += Number(here[0]);
    if (there[0] !== here[0]) differences.push(`${nameOf(table)} (rows: ${there[0]} there, ${Number(here[0])} here)`);
    else if (there[1] !== here[1]) differences.push(`${nameOf(table)} (other values)`);
  });
  return { rows, differences: differences.sort(), checksumMs: Math.round(performance.now() - startMs) };
}

const relations = (condition: string): string =>
  `select format('%I.%I', n.nspname, c.relname) from ${OWN_RELATIONS} where ${condition} order by c.oid`;

const SEQUENCES_AT_ONCE = 100;

/** Returns their number. */
export async function copySequences(link: SourceLink, target: TargetSession): Promise<number> {
  const names = (await link.rows(relations("c.relkind = 'S'"))).map(([name]) => name ?? "");
  for (let at = 0; at < names.length; at += SEQUENCES_AT_ONCE) {
    const reads = names
      .slice(at, at + SEQUENCES_AT_ONCE)
      .map((name) => `select ${quoteLiteral(name)}, last_value, is_called from ${name}`);
    const calls = (await link.rows(reads.join(" union all "))).map(
      ([name, value, isCalled]) => `setval(${quoteLiteral(name ?? "")}, '${value}', ${isCalled === "t"})`,
    );
    await target.run(`select ${calls.join(", ")}`);
  }
  return names.length;
}

/** Refreshes the views that are populated on the source, in the order of their creation here. */
export async function refreshViews(link: SourceLink, target: TargetSession): Promise<void> {
  const populated = new Set((await link.rows(relations("c.relkind = 'm' and c.relispopulated"))).flat());
  if (populated.size === 0) return;
  for (const [name] of await target.run(relations("c.relkind = 'm'"))) {
    if (typeof name !== "string" || !populated.has(name)) continue;
    await target.run(`set local search_path = public; refresh materialized view ${name}`).catch((error: unknown) => {
      throw during(`refresh ${name}`, error);
    });
  }
}
