import { expect, it } from "vitest";
import { PgLink } from "../../../host/postgres/pg-link.ts";
import { postgresBinDirectory, sharedPostgres } from "../../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../host/postgres/testing/when-installed.ts";
import * as statements from "./statements.ts";
import { prepareTables } from "./tables.ts";

interface Plan {
  readonly "Node Type": string;
  readonly "Relation Name"?: string;
  readonly "Index Cond"?: string;
  readonly "Recheck Cond"?: string;
  readonly Plans?: readonly Plan[];
}

/** Tables that are read from end to end. Those of workers stay small. */
function scannedBy(plan: Plan): readonly string[] {
  const table = plan["Relation Name"];
  const isComplete = plan["Node Type"].endsWith("Scan") && (plan["Index Cond"] ?? plan["Recheck Cond"]) === undefined;
  const own = isComplete && table !== undefined && !table.endsWith("worker") ? [table] : [];
  return [...own, ...(plan.Plans ?? []).flatMap(scannedBy)];
}

async function scansOf(link: PgLink): Promise<readonly string[]> {
  const scans: string[] = [];
  for (const [name, { text }] of Object.entries(statements)) {
    const values = [...new Set(text.match(/\$\d/g))].map(() => "null");
    await link.script(`prepare tried as ${text}`); // one call at a time, so the link has one connection
    const given = values.length === 0 ? "" : `(${values.join()})`;
    const [row] = await link.query({ name: "", text: `explain (format json) execute tried ${given}` }, []);
    await link.script("deallocate tried");
    const plans = JSON.parse(String(row?.["QUERY PLAN"])) as readonly { readonly Plan: Plan }[];
    scans.push(...plans.flatMap(({ Plan }) => scannedBy(Plan)).map((table) => `${name} reads ${table}`));
  }
  return scans;
}

whenInstalled(postgresBinDirectory !== undefined, "plans of the journal (PostgreSQL 17)", () => {
  it("saga-pg/no-table-scan: a plan that is made while the tables are new or small reads none of them from end to end", async () => {
    const { url } = await sharedPostgres();
    const server = await PgLink.open(url);
    await server.script("create database plans");
    await server.close();
    const link = await PgLink.open(new URL("plans", url).href);
    await prepareTables(link);
    expect(await scansOf(link)).toEqual([]);
    await link.script(
      "insert into althing_saga.run values ('r', 's', 1, null, '', 0, 'running', null, null, 'w'); analyze",
    );
    expect(await scansOf(link)).toEqual([]);
    await link.close();
  }, 120_000);
});
