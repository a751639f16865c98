/**
 * Prints a catalog as DDL statements, in dependency order: schemas, types, sequences, tables, keys and checks, indexes,
 * foreign keys, views, comments, owners.
 */
import type { Catalog } from "../catalog/catalog.ts";
import {
  type CatalogObject,
  type Column,
  type Constraint,
  type Index,
  type IndexPart,
  namesOfColumns,
  type Sequence,
  type StorageParameters,
  type Table,
  type UserType,
  type View,
} from "../catalog/relation.ts";
import { quotedName } from "../functions/quote.ts";

const literal = (text: string): string => `'${text.replaceAll("'", "''")}'`;

/** PostgreSQL's limit per table, including dropped columns. */
const COLUMNS_MAX = 1_600;

/**
 * Gives a new type and its array type Althing's OIDs. Drivers look these up in `pg_type`, and then use them in Parse
 * and to decode results. It must run before anything refers to the type. The detour over two unused OIDs avoids a
 * collision between the old pair and the new one.
 */
function renumbered(name: string, { oid, arrayOid }: Pick<UserType, "oid" | "arrayOid">): string {
  return `DO ${literal(`DECLARE a oid[]; b oid[]; wanted oid[] := '{${oid},${arrayOid}}'; BEGIN
    SELECT ARRAY[oid, typarray] INTO a FROM pg_catalog.pg_type WHERE oid = ${literal(name)}::regtype;
    IF EXISTS (SELECT FROM pg_catalog.pg_type WHERE oid = ANY (wanted) AND oid <> ALL (a)) THEN RETURN; END IF;
    WHILE a <> wanted LOOP
      b := CASE WHEN a && wanted THEN '{4100000000,4100000001}' ELSE wanted END;
      UPDATE pg_catalog.pg_class SET reltype = b[1] WHERE oid = (SELECT typrelid FROM pg_catalog.pg_type WHERE oid = a[1]);
      UPDATE pg_catalog.pg_type SET oid = b[1], typarray = b[2] WHERE oid = a[1];
      UPDATE pg_catalog.pg_type SET oid = b[2], typelem = b[1] WHERE oid = a[2];
      UPDATE pg_catalog.pg_enum SET enumtypid = b[1] WHERE enumtypid = a[1];
      UPDATE pg_catalog.pg_depend SET objid = b[array_position(a, objid)]
        WHERE classid = 'pg_catalog.pg_type'::regclass AND objid = ANY (a);
      UPDATE pg_catalog.pg_depend SET refobjid = b[array_position(a, refobjid)]
        WHERE refclassid = 'pg_catalog.pg_type'::regclass AND refobjid = ANY (a);
      a := b;
    END LOOP;
  END`)}`;
}

export class SchemaText {
  readonly #catalog: Catalog;

  constructor(catalog: Catalog) {
    this.#catalog = catalog;
  }

  statements(): readonly string[] {
    const objects = [...this.#catalog.objects()].sort((a, b) => a.oid - b.oid);
    const of = <K extends CatalogObject["kind"]>(kind: K) =>
      objects.filter((object): object is Extract<CatalogObject, { readonly kind: K }> => object.kind === kind);
    const tables = of("table");
    return [
      ...of("schema").flatMap(({ name, comment }) => [
        ...(name === "public" ? [] : [`CREATE SCHEMA ${quotedName(name)}`]),
        ...commentOn("SCHEMA", quotedName(name), comment),
      ]),
      ...objects.flatMap((object) => (object.kind === "enum" || object.kind === "composite" ? this.#type(object) : [])),
      ...of("sequence").flatMap((sequence) => this.#sequence(sequence, tables)),
      ...tables.flatMap((table) => this.#table(table)),
      ...tables.flatMap((table) =>
        table.constraints.flatMap((constraint) =>
          constraint.type === "foreign-key" ? this.#constraint(table, constraint) : [],
        ),
      ),
      ...of("view").flatMap((view) => this.#view(view)),
      ...of("sequence").flatMap((sequence) => this.#owner(sequence, tables)),
      ...objects.flatMap((object) => this.#user(object)),
    ];
  }

  /** Owned sequences follow their table. The mirror's user replaces an owner whose name PostgreSQL rejects. */
  #user(object: CatalogObject): readonly string[] {
    const { kind, name, owner } = object;
    const isFixed = kind === "schema" ? name === "public" : kind === "sequence" && object.ownedBy !== undefined;
    if (isFixed || /^(althing|public|none|pg_.*)$/.test(owner)) return [];
    const what = kind === "enum" || kind === "composite" ? "TYPE" : kind.toUpperCase();
    return [
      `ALTER ${what} ${kind === "schema" ? quotedName(name) : this.#nameOf(object)} OWNER TO ${quotedName(owner)}`,
    ];
  }

  #nameOf(object: { readonly schema: number; readonly name: string }): string {
    return `${quotedName(this.#catalog.schemaOf(object.schema)?.name ?? "public")}.${quotedName(object.name)}`;
  }

  #typeName(oid: number, typmod: number): string {
    const type = this.#catalog.types.byOid(oid);
    if (type === undefined) return "text";
    const own = type.element ?? type;
    if (own.schema === "pg_catalog") return type.nameWith(typmod);
    return `${quotedName(own.schema)}.${quotedName(own.name)}${type.element === undefined ? "" : "[]"}`;
  }

  #type(type: UserType): readonly string[] {
    const name = this.#nameOf(type);
    const labels = (type.labels ?? []).toSorted((a, b) => a.order - b.order).map(({ label }) => literal(label));
    const fields = (type.fields ?? []).map((it) => `${quotedName(it.name)} ${this.#typeName(it.type, it.typmod)}`);
    const definition = type.kind === "enum" ? `ENUM (${labels.join(", ")})` : `(${fields.join(", ")})`;
    return [
      `CREATE TYPE ${name} AS ${definition}; ${renumbered(name, type)}`,
      ...commentOn("TYPE", name, type.comment),
    ];
  }

  /** Sequences of identity columns are created with their table. */
  #sequence(sequence: Sequence, tables: readonly Table[]): readonly string[] {
    if (identityOf(sequence, tables) !== undefined) return [];
    const name = this.#nameOf(sequence);
    return [
      `CREATE SEQUENCE ${name} ${this.#sequenceOptions(sequence)}`,
      ...commentOn("SEQUENCE", name, sequence.comment),
    ];
  }

  #sequenceOptions({ type, increment, min, max, start, cache, isCycled }: Sequence): string {
    const as = this.#catalog.types.byOid(type)?.sqlName ?? "bigint";
    return `AS ${as} INCREMENT ${increment} MINVALUE ${min} MAXVALUE ${max} START ${start} CACHE ${cache}${isCycled ? " CYCLE" : ""}`;
  }

  #owner(sequence: Sequence, tables: readonly Table[]): readonly string[] {
    const { ownedBy } = sequence;
    const table = tables.find(({ oid }) => oid === ownedBy?.table);
    const column = table?.columns.find(({ number }) => number === ownedBy?.column);
    if (table === undefined || column === undefined || column.identity !== undefined) return [];
    return [`ALTER SEQUENCE ${this.#nameOf(sequence)} OWNED BY ${this.#nameOf(table)}.${quotedName(column.name)}`];
  }

  #table(table: Table): readonly string[] {
    const name = this.#nameOf(table);
    // Dropped columns keep their numbers, as in PostgreSQL.
    const last = table.columns.at(-1)?.number ?? 0;
    const byNumber = new Map(table.columns.map((column) => [column.number, this.#column(column)]));
    const numbers = last > COLUMNS_MAX ? [...byNumber.keys()] : Array.from({ length: last }, (_, i) => i + 1);
    const columns = numbers.map((number) => byNumber.get(number) ?? `"dropped column ${number}" int`);
    const changes = [
      ...numbers.flatMap((number) => (byNumber.has(number) ? [] : `DROP "dropped column ${number}"`)),
      ...table.columns.flatMap(({ name: column, storageMode, statisticsTarget }) => [
        ...(storageMode === undefined ? [] : [`ALTER ${quotedName(column)} SET STORAGE ${storageMode}`]),
        ...(statisticsTarget === undefined ? [] : [`ALTER ${quotedName(column)} SET STATISTICS ${statisticsTarget}`]),
      ]),
    ];
    const constrained = new Set(
      table.constraints.flatMap((constraint) => ("index" in constraint ? constraint.index : [])),
    );
    return [
      `CREATE ${table.isUnlogged === true ? "UNLOGGED " : ""}TABLE ${name} (${columns.join(", ")})${parametersOf(table)}`,
      renumbered(name, { oid: table.rowType, arrayOid: table.rowArrayType }),
      ...(changes.length === 0 ? [] : [`ALTER TABLE ${name} ${changes.join(", ")}`]),
      ...table.constraints.flatMap((constraint) =>
        constraint.type === "foreign-key" ? [] : this.#constraint(table, constraint),
      ),
      ...table.indexes.flatMap((index) => (constrained.has(index.oid) ? [] : this.#index(table, index))),
      ...commentOn("TABLE", name, table.comment),
      ...table.columns.flatMap((column) => commentOn("COLUMN", `${name}.${quotedName(column.name)}`, column.comment)),
    ];
  }

  #column(column: Column): string {
    const parts = [quotedName(column.name), this.#typeName(column.type, column.typmod)];
    if (column.collation !== undefined) parts.push(`COLLATE ${quotedName(column.collation)}`);
    if (column.identity !== undefined) {
      const sequence = this.#catalog.relationOf(column.sequence ?? 0);
      const options =
        sequence?.kind === "sequence"
          ? ` (SEQUENCE NAME ${this.#nameOf(sequence)} ${this.#sequenceOptions(sequence).replace(/^AS \w+ /, "")})`
          : "";
      parts.push(`GENERATED ${column.identity === "always" ? "ALWAYS" : "BY DEFAULT"} AS IDENTITY${options}`);
    }
    if (column.generated !== undefined) parts.push(`GENERATED ALWAYS AS (${column.generated.sql}) STORED`);
    if (column.default !== undefined) parts.push(`DEFAULT (${column.default.sql})`);
    if (column.isNotNull) parts.push("NOT NULL");
    return parts.join(" ");
  }

  #constraint(table: Table, constraint: Constraint): readonly string[] {
    const start = `ALTER TABLE ${this.#nameOf(table)} ADD CONSTRAINT ${quotedName(constraint.name)}`;
    const end = `${constraint.isDeferrable ? " DEFERRABLE" : ""}${constraint.isInitiallyDeferred ? " INITIALLY DEFERRED" : ""}${constraint.isValidated ? "" : " NOT VALID"}`;
    const comment = commentOn(
      "CONSTRAINT",
      `${quotedName(constraint.name)} ON ${this.#nameOf(table)}`,
      constraint.comment,
    );
    switch (constraint.type) {
      case "check":
        return [`${start} CHECK (${constraint.expression.sql})${end}`, ...comment];
      case "exclusion":
        return [];
      case "primary-key":
      case "unique": {
        const index = table.indexes.find(({ oid }) => oid === constraint.index);
        const columns = columnList(index?.key.map((part) => part.column ?? 0) ?? [], table);
        const nulls = index?.nullsAreEqual === true ? " NULLS NOT DISTINCT" : "";
        return [
          `${start} ${constraint.type === "unique" ? `UNIQUE${nulls}` : "PRIMARY KEY"} (${columns})${includedOf(index, table)}${parametersOf(index)}${end}`,
          ...commentOn("INDEX", this.#nameOf({ schema: table.schema, name: constraint.name }), index?.comment),
          ...comment,
        ];
      }
      case "foreign-key": {
        const parent = this.#catalog.relationOf(constraint.parent);
        if (parent?.kind !== "table") return [];
        const action = (name: string): string => name.replace("-", " ").toUpperCase();
        const match = constraint.match === "full" ? " MATCH FULL" : "";
        const references = `REFERENCES ${this.#nameOf(parent)} (${columnList(constraint.parentColumns, parent)})${match}`;
        const actions = ` ON UPDATE ${action(constraint.onUpdate)} ON DELETE ${action(constraint.onDelete)}`;
        return [
          `${start} FOREIGN KEY (${columnList(constraint.columns, table)}) ${references}${actions}${end}`,
          ...comment,
        ];
      }
    }
  }

  #index(table: Table, index: Index): readonly string[] {
    const parts = index.key.map((part) => {
      const column = table.columns.find(({ number }) => number === part.column);
      const what = column === undefined ? `(${part.expression?.sql ?? ""})` : quotedName(column.name);
      const order = `${part.isDescending ? " DESC" : ""} NULLS ${part.nullsFirst ? "FIRST" : "LAST"}`;
      return `${what}${this.#comparison(part)}${index.method === "hash" ? "" : order}`;
    });
    const text =
      `CREATE ${index.isUnique ? "UNIQUE " : ""}INDEX ${quotedName(index.name)} ON ${this.#nameOf(table)}` +
      `${index.method === "hash" ? " USING hash" : ""} (${parts.join(", ")})` +
      includedOf(index, table) +
      (index.nullsAreEqual ? " NULLS NOT DISTINCT" : "") +
      parametersOf(index) +
      (index.where === undefined ? "" : ` WHERE ${index.where.sql}`);
    return [text, ...commentOn("INDEX", this.#nameOf({ schema: table.schema, name: index.name }), index.comment)];
  }

  /** Omits the collation and operator class if they do not apply, because the column's type may have changed. */
  #comparison({ type, collation, operatorClass }: IndexPart): string {
    const name = this.#catalog.types.byOid(type)?.name ?? "";
    const isText = name === "text" || name === "varchar";
    const hasClass = operatorClass !== undefined && (isText || operatorClass.startsWith(name));
    const hasCollation = collation !== undefined && /^_?(text|varchar|bpchar|name)$/.test(name);
    return `${hasCollation ? ` COLLATE ${quotedName(collation)}` : ""}${hasClass ? ` ${operatorClass}` : ""}`;
  }

  #view(view: View): readonly string[] {
    const columns =
      view.columns.length === 0 ? "" : ` (${view.columns.map(({ name }) => quotedName(name)).join(", ")})`;
    const path = literal(view.query.searchPath.map(quotedName).join(", ")); // it may be empty
    const name = this.#nameOf(view);
    return [
      `SELECT set_config('search_path', ${path}, false); CREATE VIEW ${name}${columns}${parametersOf(view)} AS ${view.query.sql}`,
      ...commentOn("VIEW", name, view.comment),
      ...view.columns.flatMap((column) => commentOn("COLUMN", `${name}.${quotedName(column.name)}`, column.comment)),
    ];
  }
}

const columnList = (numbers: readonly number[], table: Table): string =>
  namesOfColumns(table, numbers).map(quotedName).join(", ");

const includedOf = (index: Index | undefined, table: Table): string =>
  index === undefined || index.included.length === 0 ? "" : ` INCLUDE (${columnList(index.included, table)})`;

function identityOf(sequence: Sequence, tables: readonly Table[]): Column | undefined {
  const table = tables.find(({ oid }) => oid === sequence.ownedBy?.table);
  return table?.columns.find((column) => column.sequence === sequence.oid && column.identity !== undefined);
}

function parametersOf(object: { readonly parameters?: StorageParameters } | undefined): string {
  const list = Object.entries(object?.parameters ?? {}).map(([name, value]) => `${name} = ${literal(value)}`);
  return list.length === 0 ? "" : ` WITH (${list.join(", ")})`;
}

const commentOn = (kind: string, name: string, comment: string | undefined): readonly string[] =>
  comment === undefined ? [] : [`COMMENT ON ${kind} ${name} IS ${literal(comment)}`];
