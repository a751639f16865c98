/**
 * The statements that a session has checked and planned, and can run again without any check.
 *
 * ready-statement/same-epoch. The epoch is one integer that stands for the catalog version, the roles, the settings and
 *     the statistics. A statement is ready only in the epoch in which its permissions and its plan were checked.
 */
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { DatabaseStatistics } from "../catalog/relation.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import { isUserDefined } from "../execution/current-parameters.ts";
import { hasSameColumns, shapeOf } from "../execution/planned-statement.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { isSameList, StatementPlans } from "../execution/statement-plans.ts";
import type { StatementSetup } from "../execution/statement-setup.ts";
import type { Prepared } from "../state/portal.ts";
import type { SessionSettings } from "../state/settings.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { type PointStatement, pointStatementOf } from "./point-statement.ts";

export interface ReadyStatement {
  readonly epoch: number;
  readonly statement: ParsedStatement;
  /** As the unnamed statement. */
  readonly prepared: Prepared;
  /** The description that the client has. undefined: it gets that of the plan. */
  readonly described: StatementDescription | undefined;
  /** undefined: only the general executor runs it. */
  readonly action: "BEGIN" | "COMMIT" | PointStatement | undefined;
  readonly catalog: CatalogVersion;
  /** Without the timestamps of the running statement. */
  readonly environment: SqlEnvironment;
  /** The client's description has types that DDL may have changed since. */
  readonly convertsParameters: boolean;
}

const NO_RESULT: StatementDescription = { parameterTypes: [], columns: undefined };

export class ReadyStatements {
  readonly #session: SessionContext;
  readonly #setup: StatementSetup;
  readonly #plans: StatementPlans;
  #ready = new WeakMap<ParsedStatement, ReadyStatement>();
  #epoch = 0;
  #catalog: CatalogVersion | undefined;
  #rolesVersion = 0;
  #databaseOwner = "";
  #settings: SessionSettings | undefined;
  #statistics: DatabaseStatistics | undefined;

  constructor(session: SessionContext, setup: StatementSetup) {
    this.#session = session;
    this.#setup = setup;
    this.#plans = new StatementPlans(session);
  }

  /** undefined: the statement has no plan yet, is not allowed, or needs the checks of the separate calls. */
  get(
    statement: ParsedStatement,
    parameterTypes: readonly number[],
    described: StatementDescription | undefined,
  ): ReadyStatement | undefined {
    const { block, services, database, settings } = this.#session;
    if (block !== undefined) {
      const { draft, roles } = block.state;
      if (!block.isExplicit || block.isFailed || (draft ?? roles ?? block.past) !== undefined) return undefined;
    }
    const catalog = block === undefined ? this.#setup.newestCatalog() : this.#setup.knownCatalog(block);
    if (catalog === undefined) return undefined;
    const { version } = services.roles;
    const statistics = services.analyzer.statistics(database.oid);
    if (catalog !== this.#catalog) this.#ready = new WeakMap(); // the plans would keep their catalog in memory
    const { databaseOwner } = this.#session.roles;
    // ready-statement/same-epoch
    if (
      catalog !== this.#catalog ||
      version !== this.#rolesVersion ||
      databaseOwner !== this.#databaseOwner ||
      settings !== this.#settings ||
      statistics !== this.#statistics
    ) {
      this.#epoch++;
      this.#catalog = catalog;
      this.#rolesVersion = version;
      this.#databaseOwner = databaseOwner;
      this.#settings = settings;
      this.#statistics = statistics;
    }
    const known = this.#ready.get(statement);
    const isReady =
      known?.epoch === this.#epoch &&
      known.described === described &&
      isSameList(known.prepared.parameterTypes, parameterTypes);
    return isReady ? known : this.#check(statement, parameterTypes, described, catalog);
  }

  #check(
    statement: ParsedStatement,
    parameterTypes: readonly number[],
    described: StatementDescription | undefined,
    catalog: CatalogVersion,
  ): ReadyStatement | undefined {
    const { roles, database, block } = this.#session;
    const control = parameterTypes.length === 0 ? controlOf(statement) : undefined;
    const planned = control === undefined ? this.#plans.get(statement, catalog, parameterTypes, described) : undefined;
    if ((control ?? planned) === undefined) return undefined;
    if (!roles.allowsClass(control === undefined ? "read" : "connect", database.name)) return undefined;
    const shape = planned === undefined ? NO_RESULT : shapeOf(planned);
    if (described !== undefined && !hasSameColumns(described.columns, shape.columns)) return undefined;
    const point = planned && pointStatementOf(planned);
    if (point?.isWriting === true && !roles.allowsClass("write", database.name)) return undefined;
    const description = described ?? { parameterTypes: shape.parameterTypes, columns: shape.columns };
    const ready = {
      epoch: this.#epoch,
      statement,
      prepared: { name: "", text: statement.text, statement, parameterTypes, description },
      described,
      action: control ?? point,
      catalog,
      environment: this.#setup.environment(block, catalog),
      convertsParameters: described?.parameterTypes.some(isUserDefined) === true,
    };
    this.#ready.set(statement, ready);
    return ready;
  }
}

/** BEGIN and COMMIT without options. */
function controlOf({ node }: ParsedStatement): "BEGIN" | "COMMIT" | undefined {
  if (!("TransactionStmt" in node)) return undefined;
  const { kind, options = [], chain } = node.TransactionStmt;
  if (options.length > 0 || chain === true) return undefined;
  return kind === "TRANS_STMT_BEGIN" ? "BEGIN" : kind === "TRANS_STMT_COMMIT" ? "COMMIT" : undefined;
}
