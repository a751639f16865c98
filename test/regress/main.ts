/** `npm run regress`: PostgreSQL's regression suite on Althing and PostgreSQL 17 in lockstep. See `--help`. */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { root } from "../../scripts/lib/repository.ts";
import { PostgresServer } from "../../src/host/postgres/testing/postgres-server.ts";
import { althingSpec } from "../e2e/lib/althing-spec.ts";
import { Cluster } from "../e2e/lib/cluster.ts";
import { freePorts } from "../e2e/lib/free-ports.ts";
import { Connection } from "./connection.ts";
import { knownDifferences, knownDifferencesPage, statementId } from "./known-differences.ts";
import { database, Lockstep, type Outcome, type Ports } from "./lockstep.ts";
import { PsqlScript, type ScriptStatement } from "./psql-script.ts";
import { downloadSuite, setupFile, suiteFiles } from "./suite.ts";
import { isFailure, readsCatalog, summaryOf, type Verdict, verdictOf, verdicts } from "./verdict.ts";

const usage = `Usage: npm run regress -- [options]

Compares Althing with PostgreSQL 17 on PostgreSQL's regression suite. Exits with 1 if a statement returns a wrong
result, fails with XX000 or hangs, unless ${knownDifferencesPage} lists it.

  --only <files>      comma-separated files, for example window,limit; ${setupFile} always runs first
  --skip <places>     comma-separated statements not to send, for example arrays:442
  --suite <directory> an unpacked src/test/regress (default: from Debian's source package)
  --log <file>        write every statement that is not equal to this file, as JSON lines`;

const text = { type: "string" } as const;
const { values: options } = parseArgs({
  options: { only: text, skip: text, suite: text, log: text, help: { type: "boolean" } },
});

type Counts = Map<Verdict, number>;

interface Run {
  readonly suite: string;
  readonly cluster: Cluster;
  readonly ports: Ports;
  readonly known: ReadonlySet<string>;
}

async function main(): Promise<number> {
  const suite = options.suite === undefined ? downloadSuite() : resolve(options.suite);
  const files = options.only === undefined ? suiteFiles : [...new Set([setupFile, ...options.only.split(",")])];
  const missing = files.find((file) => !existsSync(scriptPath(suite, file)));
  if (missing !== undefined) throw new Error(`Cannot run ${missing}: ${scriptPath(suite, missing)} does not exist`);
  if (options.log !== undefined) writeFileSync(options.log, "");

  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(2) });
  const [postgres, reference] = await Promise.all([PostgresServer.start(), PostgresServer.start()]);
  try {
    const ports = {
      althing: cluster.node(1).plan.clientPort,
      postgres: portOf(postgres),
      reference: portOf(reference),
    };
    await createDatabase(ports.althing, "althing");
    await createDatabase(ports.postgres, "postgres");
    await createDatabase(ports.reference, "postgres");
    const known = knownDifferences(readFileSync(join(root, knownDifferencesPage), "utf8"));
    const total: Counts = new Map();
    printRow("file", (verdict) => verdict);
    for (const file of files) {
      const counts = await runFile({ suite, cluster, ports, known }, file);
      for (const [verdict, count] of counts) total.set(verdict, (total.get(verdict) ?? 0) + count);
      printRow(file, (verdict) => counts.get(verdict) ?? "");
    }
    printRow("total", (verdict) => total.get(verdict) ?? 0);
    printShare(total);
    return [...total.keys()].some(isFailure) ? 1 : 0;
  } finally {
    await Promise.all([postgres.close(), reference.close()]);
  }
}

const portOf = (server: PostgresServer): number => Number(new URL(server.url).port);

function printShare(total: Counts): void {
  const count = (verdict: Verdict): number => total.get(verdict) ?? 0;
  const agreed = count("equal") + count("same error");
  const compared = verdicts.reduce((sum, verdict) => sum + count(verdict), 0) - count("not compared");
  console.log(`${agreed} of ${compared} compared statements agree: ${((100 * agreed) / compared).toFixed(1)} %`);
}

const scriptPath = (suite: string, file: string): string => join(suite, "sql", `${file}.sql`);

function printRow(title: string, cell: (verdict: Verdict) => string | number): void {
  const cells = verdicts.map((verdict) => String(cell(verdict)).padStart(verdict.length + 2));
  console.log(`${title.padEnd(19)}${cells.join("")}`.trimEnd());
}

async function createDatabase(port: number, existing: string): Promise<void> {
  const connection = await Connection.open(port, existing);
  const { error } = await connection.query(`create database ${database}`);
  connection.close();
  if (error !== undefined) throw new Error(`Cannot create the database on port ${port}: ${error.message}`);
}

async function runFile(run: Run, file: string): Promise<Counts> {
  const counts: Counts = new Map();
  const nowhere = "/nonexistent"; // statements that write files or load libraries fail on both servers
  const variables = new Map(Object.entries({ abs_srcdir: run.suite, abs_builddir: nowhere, libdir: nowhere }));
  let session = await Lockstep.open(run.ports);
  for (const step of new PsqlScript(readFileSync(scriptPath(run.suite, file), "utf8"), variables).steps()) {
    if (step.type === "statement") {
      const responses = isSent(file, step) ? await send(session, step, run.suite) : undefined;
      const verdict = responses === undefined ? "not compared" : judge(run, file, step, responses);
      counts.set(verdict, (counts.get(verdict) ?? 0) + 1);
      const result = responses?.postgres.results[0];
      if (step.variablePrefix !== undefined && result !== undefined) {
        for (const [i, { name }] of result.columns.entries()) {
          variables.set(step.variablePrefix + name, result.rows[0]?.[i] ?? "");
        }
      }
      if (verdict === "hang") await restart(run.cluster);
    }
    if (step.type === "reconnect" || session.isClosed) {
      await session.close();
      session = await Lockstep.open(run.ports);
    }
  }
  await session.close();
  return counts;
}

function isSent(file: string, { sql, line }: ScriptStatement): boolean {
  const leavesDatabase = /^(alter\s+system|copy\b[\s\S]*\b(to|from)\s+program)\b/i.test(sql);
  return !leavesDatabase && !readsCatalog(sql) && options.skip?.split(",").includes(`${file}:${line}`) !== true;
}

/** The client sends the suite's data files, because Althing does not read files on the server. */
function send(session: Lockstep, { sql, copyData }: ScriptStatement, suite: string): Promise<Outcome> {
  const path = /^copy\b[\s\S]*\bfrom\s+'([^']*)'/i.exec(sql)?.[1];
  if (path?.startsWith(join(suite, "data")) !== true) return session.run(sql, copyData);
  return session.run(sql.replace(`'${path}'`, "stdin"), readFileSync(path, "utf8"));
}

/** Also prints a failure, and writes the log. */
function judge(run: Run, file: string, { sql, line }: ScriptStatement, responses: Outcome): Verdict {
  const id = statementId(file, sql.replaceAll(run.suite, ""));
  const found = verdictOf(sql, responses);
  const verdict = found === "wrong" && run.known.has(id) ? "known" : found;
  if (verdict === "equal" || verdict === "same error") return verdict;
  const althing = summaryOf(responses.althing, responses.postgres);
  const postgres = summaryOf(responses.postgres, responses.althing);
  if (options.log !== undefined) {
    appendFileSync(options.log, `${JSON.stringify({ id, line, verdict, sql, althing, postgres })}\n`);
  }
  if (isFailure(verdict)) {
    console.error(`${verdict}: ${id}, line ${line}: ${sql.replace(/\s+/g, " ").slice(0, 500)}`);
    console.error(`  Althing:    ${althing}\n  PostgreSQL: ${postgres}`);
  }
  return verdict;
}

async function restart(cluster: Cluster): Promise<void> {
  await cluster.node(1).process.kill();
  cluster.node(1).process.start();
  await cluster.ready();
}

if (options.help === true) console.log(usage);
else process.exitCode = await main();
