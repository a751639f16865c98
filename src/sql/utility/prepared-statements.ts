/** PREPARE, EXECUTE and DEALLOCATE. They share a namespace with the protocol's prepared statements. */
import type { DeallocateStmt, ExecuteStmt, Node, PrepareStmt } from "@pgsql/types";
import { type SessionMemory, treeBytes } from "../budget/session-memory.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import type { BoundParameters, RunOptions, SessionContext } from "../execution/session-context.ts";
import { quotedName } from "../functions/quote.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { coerce } from "../query/bind/coercion.ts";
import { NameScope } from "../query/bind/scope.ts";
import { typeOf } from "../query/bind/type-names.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import { hasSideEffects, some, startOf } from "../query/bound/expression.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { rowExpression } from "../query/row-expressions.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import { PORTAL_BYTES, type Portal, type Prepared, type StatementRun } from "../state/portal.ts";
import { tryDeparse } from "../syntax/deparse.ts";
import { as } from "../syntax/node-tag.ts";
import { innerStatement, type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** Limits the total SQL text of a session's prepared statements. Their trees take about fifty times the memory. */
const PREPARED_CHARACTERS_MAX = 4 * 1024 * 1024;
const PREPARED_MAX = 10_000;
/**
 * A statement within a longer text, such as a script, gets its own copy of its text. The whole text would count against
 * the limit and keep the plan out of the cache.
 */
const SHARED_CHARACTERS_MAX = 1_024;

/** An unnamed statement of up to this many characters and parameters is not charged, so it works with a full pool. */
const FREE_LENGTH = 2_000;

/** The approximate memory of a prepared statement. */
function preparedBytes({ name, text, statement, parameterTypes, description }: Prepared): number {
  const types = parameterTypes.length + description.parameterTypes.length + 8 * (description.columns?.length ?? 0);
  return 500 + 2 * (name.length + text.length) + 8 * types + (statement === undefined ? 0 : treeBytes(statement));
}

/** The approximate memory of a portal. A named one keeps its statement even after that has been closed. */
export const portalBytes = ({ name, formats, parameters }: Portal, prepared: Prepared): number =>
  PORTAL_BYTES +
  2 * name.length +
  8 * formats.length +
  bytesOf(parameters) +
  (name === "" ? 0 : preparedBytes(prepared));

const chargeOf = (prepared: Prepared | undefined): number =>
  prepared === undefined ||
  (prepared.name === "" && prepared.text.length + prepared.description.parameterTypes.length <= FREE_LENGTH)
    ? 0
    : preparedBytes(prepared);

/** The prepared statements of a session by name, charged to its memory. `set` fails with 53200. */
export class PreparedStatements extends Map<string, Prepared> {
  readonly #memory: SessionMemory;
  /** The total length of their texts. */
  characters = 0;

  constructor(memory: SessionMemory) {
    super();
    this.#memory = memory;
  }

  override set(name: string, prepared: Prepared): this {
    this.#memory.add(chargeOf(prepared) - chargeOf(this.get(name)));
    this.characters += prepared.text.length - (this.get(name)?.text.length ?? 0);
    return super.set(name, prepared);
  }

  override delete(name: string): boolean {
    const prepared = this.get(name);
    if (prepared === undefined) return false;
    this.#memory.add(-chargeOf(prepared));
    this.characters -= prepared.text.length;
    return super.delete(name);
  }
}

/**
 * Fails with 42P05 if the name is taken, and with 53400 if the session has too many. The unnamed statement always fits,
 * because it replaces the previous one.
 */
export function storePrepared({ prepared, services }: SessionContext, statement: Prepared): void {
  if (statement.name !== "") {
    if (prepared.has(statement.name))
      throw new SqlError("42P05", `prepared statement "${statement.name}" already exists`);
    const characters = prepared.characters + statement.text.length;
    if (prepared.size >= PREPARED_MAX || characters > PREPARED_CHARACTERS_MAX) {
      throw new SqlError("53400", "too many prepared statements", {
        detail: `A session can have at most ${PREPARED_MAX}, with ${PREPARED_CHARACTERS_MAX} characters in total.`,
        hint: "DEALLOCATE unused statements, or reuse the name of an identical statement.",
      });
    }
  }
  prepared.set(
    statement.name,
    statement.name === "" ? statement : { ...statement, preparedAtMs: services.clock.wallMs() },
  );
}

export async function prepare(session: SessionContext, node: PrepareStmt, enclosing: ParsedStatement): Promise<string> {
  const { text } = enclosing;
  const { name = "", query, argtypes = [] } = node;
  if (query === undefined) throw new SqlError("42601", "PREPARE needs a statement");
  const binding = await session.runner.binding(text);
  const types = argtypes.map((argument) => typeOf(binding, as(argument, "TypeName")).type.oid);
  const own = text.length > SHARED_CHARACTERS_MAX ? tryDeparse(query) : undefined;
  // The statement outlives a routine that prepares it, so it cannot refer to the variables.
  const statement = parseStatements(own ?? "")[0] ?? innerStatement(query, { node: query, text });
  const description = await session.runner.describe(statement, types);
  const sqlText = own === undefined ? text : `PREPARE ${quotedName(name)} AS ${own}`;
  storePrepared(session, { name, text: statement.text, sqlText, statement, parameterTypes: types, description });
  return "PREPARE";
}

export async function execute(
  session: SessionContext,
  node: ExecuteStmt,
  enclosing: ParsedStatement,
  { mayCommit, formats, limits }: Pick<RunOptions, "mayCommit" | "formats" | "limits">,
): Promise<StatementRun> {
  const { statement, parameterTypes, description } = session.preparedStatement(node.name ?? "");
  if (statement === undefined) return { type: "done", tag: "EXECUTE" };
  const { parameters, types } = await argumentsOf(session, node, enclosing);
  return await session.runner.run(statement, {
    index: 0,
    parameters,
    parameterTypes,
    mayCommit,
    formats,
    limits,
    described: { ...description, parameterTypes: types },
  });
}

/** Returns a nested statement with its parameters. For EXECUTE this is the prepared statement. */
export async function innerQuery(
  session: SessionContext,
  node: Node,
  enclosing: ParsedStatement,
  given: BoundParameters,
): Promise<{ readonly statement: ParsedStatement; readonly given: BoundParameters }> {
  if (!("ExecuteStmt" in node)) return { statement: innerStatement(node, enclosing), given };
  const { statement, description } = session.preparedStatement(node.ExecuteStmt.name ?? "");
  if (statement === undefined) throw new SqlError("42809", "prepared statement is not a SELECT");
  const { parameters } = await argumentsOf(session, node.ExecuteStmt, enclosing);
  return { statement, given: { parameters, parameterTypes: description.parameterTypes.map(({ oid }) => oid) } };
}

async function argumentsOf(
  session: SessionContext,
  { name = "", params = [] }: ExecuteStmt,
  enclosing: ParsedStatement,
): Promise<{ readonly parameters: readonly SqlValue[]; readonly types: readonly SqlType[] }> {
  const { description } = session.preparedStatement(name);
  const { length } = description.parameterTypes;
  if (params.length !== length) {
    throw new SqlError("42601", `wrong number of parameters for prepared statement "${name}"`, {
      detail: `Expected ${length} parameters but got ${params.length}.`,
    });
  }
  if (params.length === 0) return { parameters: [], types: [] };
  const { setup } = session.runner;
  const block = session.begin();
  return await setup.withCurrent(block, async (catalog) => {
    const context = { ...setup.context(block, catalog, []), hasParameters: false };
    const binding = new Binding(context, enclosing.text, binders);
    const types = currentTypes(binding, description);
    const bound = withinSteps(() => bindArguments(binding, params, types));
    const args = withinSteps(() => bound.map((e) => rowExpression(binding, e, [])));
    const execution = setup.execution(block, catalog, []);
    // routines/effects-once: nothing undoes the effects of an argument, so a retry must come before them.
    if (bound.some(hasSideEffects)) await execution.checked.check();
    return { parameters: await mapInOrder(args, ({ evaluate }) => evaluate([], execution)), types };
  });
}

/** A parameter keeps its type, but the type's labels or fields may have changed. */
const currentTypes = ({ catalog }: Binding, { parameterTypes }: StatementDescription): readonly SqlType[] =>
  parameterTypes.map((type) => catalog.types.byOid(type.oid) ?? type);

/** Implements `SqlSession.refreshParameters`. */
export async function refreshParameters(session: SessionContext, name: string): Promise<void> {
  const prepared = session.preparedStatement(name);
  const parameterTypes = currentTypes(await session.runner.binding(prepared.text), prepared.description);
  session.prepared.set(name, { ...prepared, description: { ...prepared.description, parameterTypes } });
}

/** Source  EvaluateParams() in src/backend/commands/prepare.c of PostgreSQL 15. `types` has one per argument. */
function bindArguments(binding: Binding, nodes: readonly Node[], types: readonly SqlType[]): readonly Expression[] {
  const scope = new NameScope(undefined);
  scope.clause = "EXECUTE parameters";
  return types.map((type, i) => {
    const given = binding.binders.expression(binding, scope, nodes[i] as Node);
    if (some(given, (e) => e.type === "subquery"))
      throw binding.error("0A000", "cannot use subquery in EXECUTE parameter", startOf(given));
    const converted = coerce(binding, given, type, { typmod: -1, context: "assignment" });
    if (converted !== undefined) return converted;
    const message = `parameter $${i + 1} of type ${given.dataType.sqlName} cannot be coerced to the expected type ${type.sqlName}`;
    throw binding.error("42804", message, startOf(given), { hint: "You will need to rewrite or cast the expression." });
  });
}

export function deallocate(session: SessionContext, { name, isall }: DeallocateStmt): string {
  if (isall === true || name === undefined) {
    for (const each of session.prepared.keys()) if (each !== "") session.prepared.delete(each);
    return "DEALLOCATE ALL";
  }
  if (!session.prepared.delete(name)) throw new SqlError("26000", `prepared statement "${name}" does not exist`);
  return "DEALLOCATE";
}
