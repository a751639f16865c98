/**
 * The last plan of each parse tree. While its dependencies are unchanged, the statement is not bound, planned or
 * checked again, and needs no key for `plan-cache.ts`.
 *
 * statement-plan/same-context. Sessions share parse trees (`statement-cache.ts`), so a plan is used only with the
 *     catalog version, statistics, authority, search path and parameter types that it was made for.
 * statement-plan/own-and-shared. A named statement has a plan of its own, which other sessions do not replace. If that
 *     does not fit, it takes the last one of its text, so the sessions of a pool plan a statement once.
 */
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { DatabaseStatistics } from "../catalog/relation.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlType } from "../values/sql-type.ts";
import { type PlannedStatement, shapeOf } from "./planned-statement.ts";
import type { SessionContext } from "./session-context.ts";

type PlanningSession = Pick<SessionContext, "roles" | "services" | "database">;

interface StatementPlan {
  readonly planned: PlannedStatement;
  readonly catalog: CatalogVersion;
  readonly statistics: DatabaseStatistics;
  /** authority/in-plan-key */
  readonly authority: string;
  readonly path: readonly string[];
  /** As the client has declared them. */
  readonly parameterTypes: readonly number[];
  /** False: the other parameters have the types of an earlier description, which this catalog would not infer. */
  readonly isInferred: boolean;
}

const plans = new WeakMap<ParsedStatement, StatementPlan>();

export class StatementPlans {
  readonly #session: PlanningSession;

  constructor(session: PlanningSession) {
    this.#session = session;
  }

  get statistics(): DatabaseStatistics {
    const { services, database } = this.#session;
    return services.analyzer.statistics(database.oid);
  }

  /** statement-plan/same-context. `described`: the description by which the parameters were decoded. */
  get(
    statement: ParsedStatement,
    catalog: CatalogVersion,
    parameterTypes: readonly number[],
    described?: StatementDescription,
  ): PlannedStatement | undefined {
    const own = this.#fitting(plans.get(statement), catalog, parameterTypes, described);
    if (own !== undefined || statement.shared === undefined) return own?.planned;
    const shared = this.#fitting(plans.get(statement.shared), catalog, parameterTypes, described);
    if (shared !== undefined) plans.set(statement, shared);
    return shared?.planned;
  }

  #fitting(
    known: StatementPlan | undefined,
    catalog: CatalogVersion,
    parameterTypes: readonly number[],
    described: StatementDescription | undefined,
  ): StatementPlan | undefined {
    const { roles } = this.#session;
    if (known === undefined || known.catalog !== catalog || known.authority !== roles.authority.key) return undefined;
    if (known.statistics !== this.statistics) return undefined;
    if (!isSameList(known.path, roles.path) || !isSameList(known.parameterTypes, parameterTypes)) return undefined;
    const { planned, isInferred } = known;
    const isValid =
      described === undefined ? isInferred : hasSameTypes(shapeOf(planned).parameterTypes, described.parameterTypes);
    return isValid ? known : undefined;
  }

  set(statement: ParsedStatement, plan: Omit<StatementPlan, "authority" | "path" | "statistics">): void {
    const { roles } = this.#session;
    // It would displace the plan that all other sessions use.
    if (plan.catalog.overlay !== 0 || plan.catalog.version < 0) return;
    const known = { ...plan, authority: roles.authority.key, path: roles.path, statistics: this.statistics };
    plans.set(statement, known);
    if (statement.shared !== undefined) plans.set(statement.shared, known);
  }
}

export function isSameList<T>(a: readonly T[], b: readonly T[]): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

export const hasSameTypes = (planned: readonly SqlType[], described: readonly SqlType[]): boolean =>
  planned === described || planned.every(({ oid }, i) => oid === described[i]?.oid);
