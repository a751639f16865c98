/** Forces all statements of a test server onto one path (design/sql.md#execution). */
import type { TransactionService } from "../../../txn/transaction-service.ts";
import { StatementCache } from "../../execution/statement-cache.ts";
import { SqlError } from "../../sql-error.ts";
import { type ParsedStatement, parseStatements } from "../../syntax/parse-statement.ts";

/**
 * `general`: every statement is parsed, none is a point program, and every call to the transaction layer suspends it.
 * `short`: every statement is found in the cache, as a template if it has one, and runs as a point program if it can.
 * `threads`: as `short` without point programs, and every query that can run in a query thread does
 * (design/sql.md#budgets).
 */
export type ExecutionPath = "general" | "short" | "threads";

export function statementCacheOf(path: ExecutionPath): StatementCache {
  return path !== "general" ? new EagerCache() : new StatementCache({ textMax: 0, totalTextMax: 0 });
}

class EagerCache extends StatementCache {
  override get(text: string): ParsedStatement | undefined {
    const [statement, ...others] = super.get(text) === undefined ? parsedIfValid(text) : [];
    if (statement !== undefined && others.length === 0) this.add(statement);
    return super.get(text);
  }

  override find(text: string): ReturnType<StatementCache["find"]> {
    const statement = this.get(text);
    return this.match(text) ?? statement;
  }
}

function parsedIfValid(text: string): readonly ParsedStatement[] {
  try {
    return parseStatements(text);
  } catch (error) {
    if (error instanceof SqlError) return [];
    throw error;
  }
}

/** Hides the methods of the service and of its transactions that the path must not use. */
export function transactionsOf(path: ExecutionPath | undefined, service: TransactionService): TransactionService {
  if (path === undefined || path === "short") return service;
  const isGeneral = path === "general";
  const begin: TransactionService["begin"] = (options) =>
    overriding(service.begin(options), { local: undefined, ...(isGeneral && { runMaybeSync: undefined }) });
  return overriding(service, { begin, ...(isGeneral && { readNow: undefined, readOnce: undefined }) });
}

export function overriding<T extends object>(object: T, members: Partial<Record<keyof T, unknown>>): T {
  return new Proxy(object, {
    get: (target, name): unknown => {
      const member: unknown = Reflect.get(name in members ? members : target, name);
      return typeof member === "function" ? member.bind(target) : member;
    },
  });
}
