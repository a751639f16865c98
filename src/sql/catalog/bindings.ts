/**
 * What the names in stored SQL meant when it was stored (design/sql.md#definitions).
 *
 * bindings/same-meaning. Text with bindings is bound among the objects and columns that it found then, under their
 *     names of that time. So no rename, move, new object or new column changes what it means, and the text stays as is.
 *
 * `SELECT a FROM t` has `relation ["t"] → 16400`, and for 16400 the columns `a → 1, b → 2`. After `RENAME a TO z` and
 * `ADD a`, the binder still offers column 1 as `a`, and the new column has no name in this text.
 *
 * The keys are names and not positions in the text, so they do not depend on the parser.
 */

/** As `Oid` in `relation.ts`, which imports this module. */
type Oid = number;

export interface StoredExpression {
  readonly sql: string;
  /** Schemas in which its names are looked up if it has no bindings. */
  readonly searchPath: readonly string[];
  /** Absent within the statement that stores it, and if it was stored before cluster version 3. */
  readonly bindings?: Bindings | undefined;
}

/** An object, or one of its columns or attributes. */
export type Use = readonly [object: Oid, column?: number];

export interface BoundRelation {
  readonly schema: string;
  /** All of them, in order. The number of an attribute is its position. */
  readonly columns: readonly (readonly [name: string, number: number])[];
}

/** The row of the table that an expression belongs to. */
export interface BoundRow {
  /** Set if the text names the table. */
  readonly table?: { readonly name: string; readonly schema?: string | undefined } | undefined;
  /** Those that it reads. They are found by name, so that a partition or a copy of the table can share the text. */
  readonly columns: readonly (readonly [written: string, current: string])[];
}

/** Built-in objects are left out, and so are empty fields. */
export interface Bindings {
  /** The search path, for the bodies in quotes that are inlined. A system schema has only a name. */
  readonly path: readonly (Oid | string)[];
  /** By `nameKey`. */
  readonly names?: Readonly<Record<string, Oid>>;
  /** Routines and operators by `nameKey`, and then by the types of the arguments. */
  readonly routines?: Readonly<Record<string, Readonly<Record<string, Oid>>>>;
  /** The tables, views and composite types whose columns it can name. */
  readonly relations?: Readonly<Record<Oid, BoundRelation>>;
  readonly row?: BoundRow;
  /** By `literalKey`: the results of `encodeConstant` for literals that name labels or objects. */
  readonly literals?: Readonly<Record<string, string>>;
  /** For a statement of a body: the name with which it qualifies parameters. */
  readonly routine?: string;
  /** Its dependencies, apart from the columns of `row`. */
  readonly uses?: readonly Use[];
}

export type NameKind =
  "relation" | "type" | "range" | "collation" | "constraint" | "extension" | "routine" | "operator";

export const nameKey = (kind: NameKind, name: string, qualifier?: string): string =>
  `${kind} ${JSON.stringify(qualifier === undefined ? [name] : [qualifier, name])}`;

/** Whether a name with this qualifier has found an object that is not built in. */
export const hasQualifier = ({ names, routines }: Bindings, qualifier: string): boolean =>
  Object.keys({ ...names, ...routines }).some((key) => key.includes(` [${JSON.stringify(qualifier)},`));

export const literalKey = (type: Oid, text: string): string => `${type} ${text}`;

export const usedOids = (bindings: Bindings | undefined): readonly Oid[] => (bindings?.uses ?? []).map(([oid]) => oid);

/** With the current names of its schemas. */
export const searchPathOf = (
  catalog: { schemaOf(oid: Oid): { readonly name: string } | undefined },
  { searchPath, bindings }: Omit<StoredExpression, "sql">,
): readonly string[] =>
  bindings?.path.flatMap((it) => (typeof it === "string" ? it : (catalog.schemaOf(it)?.name ?? []))) ?? searchPath;

/** Collects the bindings of one text while it is bound. */
export class BindingsRecorder {
  readonly names: Record<string, Oid> = {};
  readonly routines: Record<string, Record<string, Oid>> = {};
  readonly relations: Record<Oid, BoundRelation> = {};
  readonly literals: Record<string, string> = {};
  /** All references in the order of binding. It is the same for two texts or catalogs if the meaning is. */
  readonly trail: (number | string)[] = [];
  /** A routine that the search path puts before a built-in function, which stored SQL calls all the same. */
  hidingRoutine: string | undefined;
  /** The first feature of PostgreSQL 16 or later that the text uses. */
  newerSql: string | undefined;
  readonly #uses = new Map<string, Use>();
  readonly #rowColumns = new Map<string, string>();
  #rowTable: BoundRow["table"];

  use(oid: Oid, column?: number): void {
    const use: Use = column === undefined ? [oid] : [oid, column];
    this.#uses.set(use.join(), use);
    this.trail.push(use.join());
  }

  useRowColumn(written: string, current: string, number: number): void {
    this.#rowColumns.set(written, current);
    this.trail.push(number);
  }

  useRow(table: BoundRow["table"]): void {
    this.#rowTable = table;
    this.trail.push("row");
  }

  bindings(path: Bindings["path"]): Bindings {
    const { names, routines, relations, literals } = this;
    const parts = Object.entries({ names, routines, relations, literals, uses: [...this.#uses.values()] });
    const row = { table: this.#rowTable, columns: [...this.#rowColumns] };
    return {
      path,
      ...Object.fromEntries(parts.filter(([, part]) => Object.keys(part).length > 0)),
      ...((row.table !== undefined || row.columns.length > 0) && { row }),
    };
  }
}
