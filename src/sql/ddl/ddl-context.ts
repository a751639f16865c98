/** The context of a DDL statement. */

import type { Node, RangeVar, RoleSpec, TypeName } from "@pgsql/types";
import type { Authority } from "../catalog/authority.ts";
import type { TableIndex } from "../catalog/catalog.ts";
import type { CatalogChange } from "../catalog/catalog-change.ts";
import { ownsObjects } from "../catalog/catalog-indexes.ts";
import type {
  CatalogObject,
  Constraint,
  Index,
  Oid,
  Schema,
  Sequence,
  StoredExpression,
  Table,
  UserType,
  View,
} from "../catalog/relation.ts";
import { isTemporary, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_OID } from "../catalog/relation.ts";
import { explicitPath, searchPathIn, temporaryObjectsOf } from "../catalog/temporary-objects.ts";
import { ALTHING_SCHEMA } from "../query/bind/althing-calls.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { typeOf } from "../query/bind/type-names.ts";
import type { Execution, PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { textOfDefinition } from "../syntax/deparse.ts";
import { positionOf } from "../syntax/parse-statement.ts";
import { asciiLower } from "../values/ascii.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlNotice } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { RoleChanges } from "./privileges/role-changes.ts";

/**
 * The operations that DDL needs on stored rows. The statement holds the table lock (catalog/table-lock), unless it
 * validates constraints that writers already enforce.
 */
export interface RowChanges {
  /** Whether the table has more than `count` rows. */
  hasMoreRows(table: Table, count: number): Promise<boolean>;
  /** Adds an entry for each row. 23505 if two rows have the same key of a unique index. */
  fillIndex(table: Table, index: Index): Promise<void>;
  /** Fails with 23502, 23514 or 23503 for a violating row. */
  checkRows(table: Table, checks: RowChecks): Promise<void>;
  /**
   * Copies the rows into the storages of `to`, filling its indexes and validating the rows along the way. Columns keep
   * their numbers. `values`: new values for some columns, as SQL over the old row, or over the new row for generated
   * columns.
   */
  copyRows(from: Table, to: Table, values: ReadonlyMap<number, StoredExpression>, checks: RowChecks): Promise<void>;
}

/** The rows of a table with concurrent writers (design/sql.md#online-schema-changes). */
export interface OnlineRows {
  /** Works at one snapshot, without the table lock. Does not check foreign keys. */
  readonly rows: RowChanges;
  /** Catches up with the changes since that snapshot. On return, the table and `others` are locked. */
  finish(others: readonly Table[]): Promise<void>;
}

/** Starts an online change, for a single-statement transaction. undefined: the table is small, so writers wait. */
export type OnlineStart = (table: Table) => Promise<OnlineRows | undefined>;

export interface RowChecks {
  /** The numbers of the columns that must not be null. */
  readonly notNull: readonly number[];
  readonly constraints: readonly Constraint[];
  /** Read parents at the children's snapshot, without locks. Later writers of either side enforce the foreign keys. */
  readonly usesOneSnapshot?: boolean;
  /** Check a foreign key only for the rows that match a row of this table, which was a partition of its parent. */
  readonly detached?: Table;
  /** If set, the error for a row that does not belong in this partition. */
  readonly outOfBounds?: SqlError;
}

/** The settings of the session. `set` returns a copy, so DDL never changes them. */
export interface DdlSettings {
  readonly values: SqlEnvironment["settings"];
  get(name: string): string;
  set(name: string, value: string, isLocal: boolean): DdlSettings;
  pathOf(user: string): readonly string[];
}

/** `last_value` and `is_called` of sequences. */
interface SequencePositions {
  state(sequence: Sequence): Promise<{ readonly last: bigint; readonly isCalled: boolean }>;
  set(sequence: Sequence, value: bigint, isCalled: boolean): Promise<void>;
}

export interface DdlOptions {
  readonly change: CatalogChange;
  /** For type names and expressions. */
  readonly plan: PlanContext;
  /** The SQL text that parse tree positions refer to. */
  readonly text: string;
  readonly user: string;
  readonly authority: Authority;
  readonly settings: DdlSettings;
  readonly roles: RoleChanges;
  readonly rows: RowChanges;
  readonly sequences: SequencePositions;
  /** For evaluating defaults. */
  readonly execution: Execution;
  readonly notice: (notice: SqlNotice) => void;
}

export class DdlContext {
  readonly change: CatalogChange;
  readonly text: string;
  readonly user: string;
  /** That of the current user. `plan` has none, because DDL also binds the definitions of other owners. */
  readonly authority: Authority;
  readonly roles: RoleChanges;
  readonly rows: RowChanges;
  readonly sequences: SequencePositions;
  readonly execution: Execution;
  /** Called with the tables of TRUNCATE. False: the statement does nothing yet, because triggers have to fire first. */
  mayTruncate: ((tables: readonly Table[]) => boolean) | undefined;
  /** For event triggers: the objects that the statement has dropped by name, and the reasons of its table rewrites. */
  readonly droppedByName: { readonly oid: Oid; readonly column?: number | undefined }[] = [];
  readonly rewrites: Map<Oid, number> = new Map();
  readonly settings: DdlSettings;
  readonly #plan: PlanContext;
  #notice: DdlOptions["notice"];

  constructor(options: DdlOptions) {
    const { change, plan, text, user, authority, roles, rows, sequences, execution, notice, settings } = options;
    this.settings = settings;
    this.change = change;
    this.#plan = plan;
    this.text = text;
    this.user = user;
    this.authority = authority;
    this.roles = roles;
    this.rows = rows;
    this.sequences = sequences;
    this.execution = execution;
    this.#notice = notice;
  }

  /** Resolves the role of OWNER TO or AUTHORIZATION. Fails with 42704 unless it is in `pg_roles`. */
  owner(role: RoleSpec | undefined): string {
    const name = role?.roletype === "ROLESPEC_PUBLIC" ? "public" : this.roles.nameOf(role);
    const isKnown = name === this.user || this.authority.scope.roles.role(name) !== undefined;
    if (!isKnown && !ownsObjects(this.change.catalog, name)) checkRole(name, [], this.authority);
    return name;
  }

  /** The planning context, with the statement's catalog changes so far. */
  get plan(): PlanContext {
    return { ...this.#plan, catalog: this.change.catalog, searchPath: this.path };
  }

  get path(): readonly string[] {
    return searchPathIn(this.change.catalog, this.#plan.searchPath);
  }

  /**
   * For the next statement inside CREATE SCHEMA: the schema comes first on the path, and `user` owns what it creates.
   * Its literals, as in `nextval('s')`, find the objects of the earlier statements.
   */
  inSchema(name: string, user: string): DdlContext {
    const { change, text, authority, roles, rows, sequences, execution, settings } = this;
    const { environment, searchPath } = this.#plan;
    const names = environment.names.withCatalog?.(change.catalog) ?? environment.names;
    const plan = { ...this.#plan, environment: { ...environment, names }, searchPath: [name, ...searchPath] };
    return new DdlContext({
      change,
      plan,
      text,
      user,
      authority,
      roles,
      rows,
      sequences,
      execution,
      settings,
      notice: this.#notice,
    });
  }

  /** The form in which the catalog stores an expression or a query. */
  stored(node: Node): StoredExpression {
    const sql = textOfDefinition(node);
    return { sql, searchPath: this.storedPath(sql) };
  }

  /**
   * The search path to store with this SQL. It omits the schemas that another role could supply later: those that do
   * not exist, and `pg_temp` unless the SQL may name a temporary object.
   */
  storedPath(sql: string): readonly string[] {
    const { catalog } = this.change;
    const folded = asciiLower(sql); // `nextval('S')` names `s`
    const isNamed = (object: CatalogObject): boolean =>
      object.kind !== "schema" && isTemporary(object) && folded.includes(asciiLower(object.name).replaceAll('"', '""'));
    return this.path.filter((name) => {
      if (catalog.schema(name) === undefined) return name !== TEMPORARY_SCHEMA && isSystemSchema(name);
      return name !== TEMPORARY_SCHEMA || temporaryObjectsOf(catalog).some(isNamed);
    });
  }

  /** IF EXISTS and IF NOT EXISTS: throws the error, or with `isOptional` sends it as a notice. */
  skip(isOptional: boolean | undefined, error: SqlError, noticeState: string = error.sqlState): undefined {
    if (isOptional !== true) throw error;
    this.notice(noticeState, `${error.message}, skipping`);
  }

  notice(sqlState: string, message: string, detail?: string): void {
    this.#notice({ severity: "NOTICE", sqlState, message, ...(detail === undefined ? {} : { detail }) });
  }

  /** sql-budget/time-slice. Call it in a loop whose length the client decides. Fails with 57014. */
  async pace(work: number): Promise<void> {
    const { budget } = this.execution.environment;
    budget.spend(work);
    if (!budget.isDue) return;
    this.execution.check?.();
    await this.execution.pause?.();
  }

  warn(sqlState: string, message: string, fields?: { readonly hint: string }): void {
    this.#notice({ severity: "WARNING", sqlState, message, ...fields });
  }

  /** Suppresses notices, for a retry of a statement that has already sent them. */
  mute(): void {
    this.#notice = () => undefined;
  }

  error(sqlState: string, message: string, location?: number): SqlError {
    return new SqlError(sqlState, message, location === undefined ? {} : { position: positionOf(this.text, location) });
  }

  binding(): Binding {
    return new Binding(this.plan, this.text, binders);
  }

  type(name: TypeName | undefined): { readonly type: SqlType; readonly typmod: number } {
    return typeOf(this.binding(), name);
  }

  /** The schema of a new object. */
  schemaFor(name: string | undefined, location?: number): Schema {
    const { catalog } = this.change;
    if (name === undefined) {
      for (const candidate of explicitPath(this.path)) {
        if (candidate === TEMPORARY_SCHEMA) return this.schemaFor(candidate);
        const schema = catalog.schema(candidate);
        if (schema !== undefined) return schema;
      }
      throw this.error("3F000", "no schema has been selected to create in", location);
    }
    const schema = catalog.schema(name);
    if (schema === undefined) {
      if (name === TEMPORARY_SCHEMA) return this.#newTemporarySchema();
      if (isSystemSchema(name)) throw this.error("42501", `permission denied for schema ${name}`, location);
      throw this.error("3F000", `schema "${name}" does not exist`, location);
    }
    return schema;
  }

  #newTemporarySchema(): Schema {
    const schema: Schema = { oid: TEMPORARY_SCHEMA_OID, kind: "schema", name: TEMPORARY_SCHEMA, owner: this.user };
    this.change.put(schema);
    return schema;
  }

  /** The schema of a new table, view or sequence, which may be declared TEMPORARY. */
  schemaOfRelation(name: RangeVar | undefined): Schema {
    const isDeclared = name?.relpersistence === "t";
    const schema = this.schemaFor(name?.schemaname ?? (isDeclared ? TEMPORARY_SCHEMA : undefined), name?.location);
    if (isDeclared && schema.oid !== TEMPORARY_SCHEMA_OID)
      throw this.error("42P16", "cannot create temporary relation in non-temporary schema", name.location);
    if (name?.relpersistence === "u" && schema.oid === TEMPORARY_SCHEMA_OID)
      throw this.error("42P16", "only temporary relations may be created in temporary schemas", name.location);
    // `privileges/ddl-checks.ts` would find this too, but only after the work, and without the position.
    if (schema.oid !== TEMPORARY_SCHEMA_OID && !this.authority.has(schema, "C"))
      throw this.error("42501", `permission denied for schema ${schema.name}`, name?.location);
    return schema;
  }

  /** For a new name in this schema. Fails with 42501. `authority`: for example that of a new owner. */
  requireCreate(oid: Oid, authority: Authority = this.authority): void {
    const schema = this.change.catalog.schemaOf(oid);
    if (schema !== undefined && !isTemporary(schema) && !this.authority.ownsAll) authority.require(schema, "C");
  }

  schemaName(oid: Oid): string {
    return this.change.catalog.schemaOf(oid)?.name ?? "";
  }

  find(name: RangeVar | undefined): Table | View | Sequence | undefined {
    return this.change.catalog.relation(name?.relname ?? "", this.pathFor(name?.schemaname));
  }

  findIndex(name: RangeVar | undefined): TableIndex | undefined {
    return this.change.catalog.index(name?.relname ?? "", this.pathFor(name?.schemaname));
  }

  findType(name: RangeVar | undefined): UserType | undefined {
    return this.change.catalog.userType(name?.relname ?? "", this.pathFor(name?.schemaname));
  }

  /** The schemas in which to look up a name of the statement. Fails with 42501 without USAGE on its qualifier. */
  pathFor(qualifier: string | undefined): readonly string[] {
    if (qualifier === undefined) return this.path; // has only schemas with USAGE
    this.authority.requireUsage(this.change.catalog, qualifier);
    return [qualifier];
  }

  /** 42P01 if it does not exist, 42809 if it is something else. */
  table(name: RangeVar | undefined): Table {
    const relation = this.find(name);
    if (relation === undefined && this.findType(name)?.kind === "composite")
      throw this.error("42809", `"${name?.relname}" is a composite type`, name?.location);
    if (relation === undefined) throw this.missing(name);
    if (relation.kind !== "table") throw this.error("42809", `"${relation.name}" is not a table`, name?.location);
    return relation;
  }

  /** Fails with 42809 unless the relation is of the kind that the statement names. */
  checkKind(relation: Table | View | Sequence, objectType: string | undefined): void {
    const { name } = relation;
    const kind = "materialized" in relation ? "materialized view" : relation.kind;
    const noun = (objectType ?? "")
      .replace("OBJECT_", "")
      .replace("MAT", "materialized_")
      .toLowerCase()
      .replace("_", " ");
    if (noun !== kind) throw this.error("42809", `"${name}" is not ${noun === "index" ? "an" : "a"} ${noun}`);
  }

  /** A table or view implicitly defines a type with its name. */
  checkNoType(schema: Schema, name: string): void {
    const { catalog } = this.change;
    if (catalog.userType(name, [schema.name]) !== undefined || catalog.types.byName(name, schema.name)?.kind === "base")
      throw this.error("42710", `type "${name}" already exists`);
  }

  missing(name: RangeVar | undefined): SqlError {
    return this.error("42P01", `relation "${nameOfRange(name)}" does not exist`, name?.location);
  }

  /** Whether a relation or an index already has this name. */
  isTaken(schema: Schema, name: string): boolean {
    const { catalog } = this.change;
    return catalog.relation(name, [schema.name]) !== undefined || catalog.index(name, [schema.name]) !== undefined;
  }
}

export const isSystemSchema = (name: string): boolean => name.startsWith("pg_") || name === "information_schema";

export const nameOfRange = (name: RangeVar | undefined): string =>
  name?.schemaname === undefined ? (name?.relname ?? "") : `${name.schemaname}.${name.relname ?? ""}`;

/** Fails with 42704. `others`: names that own objects without being users. */
export function checkRole(name: string, others: readonly string[], { scope }: Authority): void {
  if (scope.roles.role(name) !== undefined || others.includes(name)) return;
  throw new SqlError("42704", `role "${name}" does not exist`, {
    hint: "Create it with CREATE ROLE or `althing user create`. pg_dump omits owners with --no-owner.",
  });
}

/** Throws 42939 or 42501 if a schema cannot be created with this name, or renamed to it. */
export function checkSchemaName(ddl: DdlContext, name: string): void {
  // Its objects replace the built-in ones, so its owner's code would run as each caller of `althing.start`.
  if (name === ALTHING_SCHEMA && !ddl.authority.ownsAll) {
    throw ddl.error("42501", `permission denied to create schema "${name}"`).with({
      detail: "Its objects would replace the built-in functions and views of that schema.",
      hint: "Choose another name, or let a superuser create the schema.",
    });
  }
  if (!isSystemSchema(name)) return;
  throw ddl.error("42939", `unacceptable schema name "${name}"`).with({
    detail: 'The prefix "pg_" is reserved for system schemas.',
  });
}
