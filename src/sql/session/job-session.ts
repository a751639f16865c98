/**
 * The statements of a MapReduce job. They run in an ordinary session, so privileges, policies, constraints and triggers
 * apply as they do for the job's user.
 *
 * table-load/one-transaction. The removal of the old rows, all new rows and the receipt commit together.
 * table-load/first-receipt-wins. A transaction locks the receipt before it commits, and rolls back if one exists. So of
 *     all loads and withdrawals of a job, exactly the first one takes effect.
 * query-input/one-snapshot. Every part of a query reads the rows and the catalog at the job's timestamp.
 */

import type { SelectStmt } from "@pgsql/types";
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { heirsOf } from "../catalog/inheritance.ts";
import { descendantsOf } from "../catalog/partitions.ts";
import { checkMemberNames, jsonLineOf } from "../catalog/table-lines.ts";
import type { JobSession, LoadTarget, Receipt } from "../contract/job-session.ts";
import type { CopyInResult } from "../contract/sql-session.ts";
import { copiedColumns } from "../dml/table-loader.ts";
import { withFileColumns } from "../execution/file-columns.ts";
import { isPlannable } from "../execution/planned-statement.ts";
import { checkStatement } from "../execution/statement-permissions.ts";
import { quotedName } from "../functions/quote.ts";
import { checkNames } from "../query/bind/qualified-names.ts";
import { planParts, type QueryParts } from "../query/plan-query.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import { as } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { enterSnapshot } from "../utility/as-of.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import { defaultValueSettings } from "../values/value-environment.ts";
import type { Session } from "./session.ts";

const PAGE_CHARACTERS = 64 * 1024;

export class LocalJobSession implements JobSession {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  async check(target: LoadTarget): Promise<readonly string[]> {
    await this.#copy(target, []);
    const { runner } = this.#session;
    const { catalog } = await runner.binding("");
    const table = catalog.relation(target.table, [target.schema]);
    if (table?.kind !== "table") throw new SqlError("42809", `"${target.table}" is not a table`);
    return copiedColumns(table, []).map(({ name }) => name);
  }

  /** table-load/one-transaction */
  async load(target: LoadTarget, lines: AsyncIterable<Uint8Array>, receipt: Receipt): Promise<Uint8Array | undefined> {
    await this.#copy(target, lines);
    return await this.#commitWith(receipt);
  }

  async putReceipt(receipt: Receipt): Promise<Uint8Array | undefined> {
    this.#session.roles.requireClass("write", this.#session.database.name);
    await this.#run(BEGIN);
    return await this.#commitWith(receipt);
  }

  async #copy(
    { schema, table, mode }: LoadTarget,
    lines: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void> {
    const name = `${quotedName(schema)}.${quotedName(table)}`;
    await this.#run(BEGIN);
    if (mode === "replace") await this.#run(`TRUNCATE ${name}`);
    await this.#run(`COPY ${name} FROM STDIN (FORMAT 'json')`, async (copy) => {
      for await (const chunk of lines) await copy.write(chunk);
      await copy.finish();
    });
  }

  /** table-load/first-receipt-wins */
  async #commitWith({ key, value }: Receipt): Promise<Uint8Array | undefined> {
    const session = this.#session;
    const found = await session.guarded(async () => {
      // Not before `guarded`, which fails if the session has been closed and therefore has no transaction.
      assert(session.transaction !== "none", "table-load/one-transaction: the load has not committed yet");
      const statement = session.begin().transaction.statement(true);
      const [existing] = await statement.getLocked([key], "update");
      if (existing !== undefined) return existing;
      statement.update(key, value);
      await statement.finish();
      return undefined;
    });
    await this.#run(found === undefined ? "COMMIT" : "ROLLBACK");
    return found;
  }

  async #run(text: string, fill?: (copy: CopyInResult) => Promise<void>): Promise<void> {
    for await (const result of this.#session.query(text)) if (result.type === "copy-in") await fill?.(result);
  }

  async ranges(query: string, at: Timestamp): Promise<readonly KeyRange[] | undefined> {
    const statement = await this.#enter(query, at);
    return await this.#session.guarded(() => {
      const { table, catalog } = this.#parts(statement);
      return (
        table &&
        [table, ...descendantsOf(catalog, table), ...heirsOf(catalog, table)].map(({ rows }) =>
          tableRange(rows.storage),
        )
      );
    });
  }

  async *lines(query: string, at: Timestamp, range: KeyRange | undefined): AsyncGenerator<string, void, undefined> {
    const session = this.#session;
    const statement = await this.#enter(query, at);
    const { columns, rows } = await session.guarded(() => this.#open(statement, range));
    try {
      const { environment, budget } = session;
      const lineOf = jsonLineOf(columns, { ...environment, settings: defaultValueSettings }); // as for a table
      let text = "";
      for (;;) {
        const batch = await session.guarded(() => rows.next());
        if (batch === undefined) break;
        for (const row of batch) {
          text += `${await session.guarded(() => lineOf(row))}\n`;
          if (text.length < PAGE_CHARACTERS) continue;
          yield text;
          text = "";
          await budget.pause();
        }
      }
      yield text;
    } finally {
      await rows.close();
    }
  }

  /** query-input/one-snapshot */
  async #enter(query: string, at: Timestamp): Promise<ParsedStatement> {
    const session = this.#session;
    await this.#run("BEGIN");
    return await session.guarded(async () => {
      const [statement, ...others] = await session.runner.parse(query);
      if (
        statement === undefined ||
        others.length > 0 ||
        !("SelectStmt" in statement.node && isPlannable(statement.node))
      )
        throw new SqlError("42601", "the input of a job must be one query, without INTO and AS OF SYSTEM TIME");
      checkStatement(session, statement.node);
      checkNames(statement, session.database.name);
      await enterSnapshot(session, at, false);
      return (await withFileColumns(session, statement)) ?? statement;
    });
  }

  #parts({ node, text }: ParsedStatement): QueryParts {
    const block = this.#session.begin();
    assert(block.past !== undefined, "query-input/one-snapshot: the transaction reads at the job's timestamp");
    const context = this.#session.runner.setup.context(block, block.past.catalog, []);
    const select = as(node, "SelectStmt") as SelectStmt; // `#enter` has checked it
    const parts = planParts(select, text, { ...context, hasParameters: false });
    checkMemberNames(parts.names);
    return parts;
  }

  async #open(
    statement: ParsedStatement,
    range: KeyRange | undefined,
  ): Promise<{ readonly columns: readonly ResultColumn[]; readonly rows: QueryRows }> {
    const { runner } = this.#session;
    const parts = this.#parts(statement);
    if (range === undefined) {
      const run = await runner.run(statement, { index: 0, parameters: [], parameterTypes: [], mayCommit: false });
      assert(run.type === "rows", "a query returns rows");
      return run;
    }
    // Not through the runner, whose worker threads would plan the whole query again.
    const plan = parts.plan(range);
    const block = this.#session.begin();
    return {
      columns: plan.columns,
      rows: plan.run(runner.setup.execution(block, await runner.setup.current(block), [])),
    };
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}

/** Regardless of the defaults of the user's role. The receipt must be read after its lock is granted. */
const BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED";
