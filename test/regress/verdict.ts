/** Classifies the responses of the two servers to one statement. */
import type { Response, ResultSet } from "./connection.ts";
import type { Outcome } from "./lockstep.ts";

/** `README.md` explains each. The last three fail the run. */
export const verdicts = [
  "equal",
  "same error",
  "0A000",
  "follow-on",
  "other error",
  "accepted",
  "slow",
  "not compared",
  "known",
  "wrong",
  "XX000",
  "hang",
] as const;
export type Verdict = (typeof verdicts)[number];

export const isFailure = (verdict: Verdict): boolean => ["wrong", "XX000", "hang"].includes(verdict);

const CATALOG = /\b(pg_(?!typeof|size_pretty|sleep|advisory|try_adv|catalog\.(?!pg_))\w+|information_schema)\b/i;
const VOLATILE =
  /\b(random|now|(clock|statement|transaction)_timestamp|timeofday|gen_random_uuid|txid_current|version)\s*\(|\b(current_|local)time(stamp)?\b|'now'/i;
const FIRST_USER_OID = 10_000;

/** Queries of the system catalogs are not sent: they describe the server and its built-in objects. */
export const readsCatalog = (sql: string): boolean =>
  /^(select|with|\()/i.test(sql) &&
  /\b(from|join)\s+(pg_|information_schema)|\b(pg_get_\w+def|pg_\w+_size|pg_describe_object|\w+_description)\s*\(/i.test(
    sql,
  );

export function verdictOf(sql: string, { althing, postgres, reference }: Outcome): Verdict {
  const code = althing.error?.code;
  if (code === "hang" || (code === "closed" && postgres.error?.code !== "closed")) return "hang";
  if (code === "slow") return "slow";
  const isDisturbed = postgres.error?.code !== reference.error?.code;
  if (code !== undefined && code === postgres.error?.code) return isDisturbed ? "follow-on" : "same error";
  if (code === "XX000" || code === "0A000") return code;
  if (code !== undefined) return isDisturbed ? "follow-on" : "other error";
  if (postgres.error !== undefined) return "accepted";
  if (/^explain\b/i.test(sql)) return "not compared";
  const isEqual =
    althing.results.length === postgres.results.length &&
    althing.results.every((ours, i) => isSameResult(ours, postgres.results[i]));
  if (isEqual) return "equal";
  return VOLATILE.test(sql) || CATALOG.test(sql) ? "not compared" : "wrong";
}

/** Row order is not compared: the suite has many sort keys with ties. The generated tests compare it. */
function isSameResult(ours: ResultSet, theirs: ResultSet | undefined): boolean {
  if (theirs?.tag !== ours.tag || theirs.columns.length !== ours.columns.length) return false;
  const hasSameColumns = theirs.columns.every(
    ({ name, dataTypeID }, i) =>
      name === ours.columns[i]?.name && (dataTypeID >= FIRST_USER_OID || dataTypeID === ours.columns[i].dataTypeID),
  );
  const sorted = ({ rows }: ResultSet): string => JSON.stringify(rows.map((row) => JSON.stringify(row)).sort());
  return hasSameColumns && sorted(ours) === sorted(theirs);
}

/** A response in one line, without the rows that `other` has too. */
export function summaryOf(response: Response, other: Response): string {
  if (response.error !== undefined) return `${response.error.code} ${response.error.message}`;
  const linesOf = ({ results }: Response): readonly string[] =>
    results.flatMap(({ columns, rows }) => [
      `(${columns.map(({ name, dataTypeID }) => `${name}:${dataTypeID}`).join()})`,
      ...rows.map((row) => row.map((value) => value ?? "NULL").join("|")),
    ]);
  const shared = new Set(linesOf(other));
  const own = linesOf(response).filter((line) => !shared.has(line));
  return [...response.results.map(({ tag }) => tag), ...own.slice(0, 5).map((line) => line.slice(0, 300))].join("; ");
}
