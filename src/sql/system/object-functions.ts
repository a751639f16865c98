/** Functions that describe an object, an index or the server, which administration tools call. */
import { notNullOid, relationOid, ruleOid } from "../catalog/derived-oids.ts";
import { isDomain } from "../catalog/domains.ts";
import { accessMethods, isAccessMethod } from "../catalog/operator-classes.ts";
import { identityIndex } from "../catalog/publications.ts";
import { type AccessMethod, accessMethodOf, type Index, type Oid } from "../catalog/relation.ts";
import { keywords } from "../catalog/system-list.ts";
import { withSystemSchema } from "../catalog/system-relations.ts";
import { objectsWithin } from "../ddl/dependency-graph.ts";
import { identify, type ObjectIdentity } from "../ddl/events/object-identity.ts";
import { qualifiedName } from "../definitions/sql-names.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { SqlArray } from "../values/sql-value.ts";
import { LANGUAGES } from "./language-rows.ts";
import { addressOf, classOid, DEFAULT_TABLESPACE } from "./object-ids.ts";
import { planContextOf } from "./plan-context.ts";
import { rolesOf } from "./role-rows.ts";
import { numberIn, schemaName, textIn } from "./row-values.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction, tableFunction } from "./system-part.ts";

/** By the addresses of `pg_depend`. A tool describes all its rows. */
const addresses = new WeakMap<SystemCall, ReadonlyMap<string, Addressed>>();

interface Addressed {
  readonly describe: () => string;
  readonly identify: () => ObjectIdentity;
}

function allAddressed(call: SystemCall): ReadonlyMap<string, Addressed> {
  const context = planContextOf(call.execution);
  const found = new Map<string, Addressed>();
  found.set([classOid("pg_language"), LANGUAGES.plpgsql, 0].join(), {
    describe: () => "language plpgsql",
    identify: () => ({ type: "language", name: "plpgsql", identity: "plpgsql", addressNames: ["plpgsql"] }),
  });
  for (const holder of call.catalog.objects()) {
    for (const each of objectsWithin(holder, context)) {
      const { kind, object } = each;
      const { oid, column = 0 } = object;
      const [, objid, objsubid = 0] = addressOf(call.catalog, kind.catalog, object);
      const describe = (): string => kind.describe(object, context);
      found.set([classOid(kind.catalog), objid, objsubid].join(), {
        describe,
        identify: () => identify(context, each),
      });
      if (holder.kind === "composite" && kind.catalog === "pg_type" && oid === holder.oid)
        found.set([classOid("pg_class"), relationOid(call.catalog, oid), 0].join(), {
          describe: () => `composite ${describe()}`,
          identify: () => {
            const { schema = "", name = "", identity } = identify(context, each);
            return { type: "composite type", schema, name, identity, addressNames: [schema, name] };
          },
        });
      if (kind.catalog === "pg_class" && column === 0 && call.first("pg_rewrite", "ev_class", oid) !== undefined)
        found.set([classOid("pg_rewrite"), ruleOid(oid), 0].join(), {
          describe: () => `rule _RETURN on ${describe()}`,
          identify: () => ruleOf(identify(context, each)),
        });
      if (kind.catalog === "pg_type" && isDomain(holder) && holder.domain.isNotNull) {
        const name = `${holder.name}_not_null`;
        found.set([classOid("pg_constraint"), notNullOid(oid), 0].join(), {
          describe: () => `constraint ${name}`,
          identify: () => domainConstraintOf(name, identify(context, each)),
        });
      }
    }
  }
  return found;
}

const ruleOf = ({ identity, addressNames }: ObjectIdentity): ObjectIdentity => ({
  type: "rule",
  identity: `"_RETURN" on ${identity}`,
  addressNames: [...addressNames, "_RETURN"],
});

const domainConstraintOf = (name: string, domain: ObjectIdentity): ObjectIdentity => ({
  type: "domain constraint",
  schema: domain.schema,
  identity: `${quoteIdentifier(name)} on ${domain.identity}`,
  addressNames: [domain.identity],
  addressArguments: [name],
});

const addressed = (call: SystemCall, ...address: readonly number[]): Addressed | undefined =>
  addresses.getOrInsertComputed(call, allAddressed).get(address.join());

/** Columns of tables and views, roles, and the objects that `pg_depend` can name. */
function identityOf(call: SystemCall, table: Oid, oid: Oid, column: number): ObjectIdentity {
  const own = addressed(call, table, oid, column)?.identify();
  if (own !== undefined) return own;
  const relation = table === classOid("pg_class") ? addressed(call, table, oid, 0)?.identify() : undefined;
  const attribute = relation && call.where("pg_attribute", "attrelid", oid).find(({ attnum }) => attnum === column);
  if (relation !== undefined && attribute !== undefined) {
    const addressNames = [...relation.addressNames, textIn(attribute, "attname")];
    return { ...relation, type: `${relation.type} column`, identity: qualifiedName(addressNames), addressNames };
  }
  const name = table === classOid("pg_authid") ? rolesOf(call).get(oid)?.name : undefined;
  if (name !== undefined) return { type: "role", name, identity: quoteIdentifier(name), addressNames: [name] };
  throw notSupported("the identity of a built-in or missing object");
}

const identityFunctions = [
  tableFunction(
    "pg_identify_object(oid, oid, int4)",
    "type text, schema text, name text, identity text",
    (call, table: Oid, oid: Oid, column: number) => {
      const { type, schema, name, identity } = identityOf(call, table, oid, column);
      const own = name ?? (column === 0 ? undefined : addressed(call, table, oid, 0)?.identify().name);
      return [[type, ...[schema, own].map((it) => (it === undefined ? null : quoteIdentifier(it))), identity]];
    },
  ),
  tableFunction(
    "pg_identify_object_as_address(oid, oid, int4)",
    "type text, object_names text[], object_args text[]",
    (call, table: Oid, oid: Oid, column: number) => {
      const { type, addressNames, addressArguments = [] } = identityOf(call, table, oid, column);
      return [[type, new SqlArray(addressNames), new SqlArray(addressArguments)]];
    },
  ),
];

/** The built-in objects and the derived rows that have no kind in the dependency graph. */
const OTHERS = [
  ["pg_type", "type", "regtype"],
  ["pg_proc", "function", "regprocedure"],
  ["pg_operator", "operator", "regoperator"],
  ["pg_namespace", "schema", "regnamespace"],
  ["pg_authid", "role", "regrole"],
] as const;

function describeObject(call: SystemCall, table: Oid, oid: Oid, column: number): string | undefined {
  const own = addressed(call, table, oid, column);
  if (own !== undefined) return own.describe();
  const { names } = call.execution.environment;
  const relation = table === classOid("pg_class") ? call.first("pg_class", "oid", oid) : undefined;
  if (relation !== undefined) {
    const noun = relation["relkind"] === "v" ? "view" : "table";
    const attribute = call.where("pg_attribute", "attrelid", oid).find(({ attnum }) => attnum === column);
    const prefix = attribute === undefined ? "" : `column ${textIn(attribute, "attname")} of `;
    return `${prefix}${noun} ${names.textOf("regclass", oid) ?? ""}`;
  }
  const other = OTHERS.find(([name]) => classOid(name) === table);
  const name = other && names.textOf(other[2], oid);
  if (other !== undefined) return name === undefined ? undefined : `${other[1]} ${name}`;
  const [listing, describe] = Object.entries(descriptions).find(([it]) => classOid(it) === table) ?? [];
  const row = listing === undefined ? undefined : call.first(listing, "oid", oid);
  return row && describe?.(call, row);
}

const ofMethod =
  (noun: string, prefix: string) =>
  (call: SystemCall, row: SystemRow): string => {
    const method = textIn(call.first("pg_am", "oid", row[`${prefix}method`]), "amname");
    const schema = schemaName(call, row[`${prefix}namespace`]);
    const isVisible = withSystemSchema(call.execution.owner.runner.setup.path).includes(schema);
    const name = qualifiedName([...(isVisible ? [] : [schema]), textIn(row, `${prefix}name`)]);
    return `operator ${noun} ${name} for access method ${method}`;
  };

/** For the remaining objects, from their rows. */
const descriptions: Readonly<Record<string, (call: SystemCall, row: SystemRow) => string>> = {
  pg_opclass: ofMethod("class", "opc"),
  pg_opfamily: ofMethod("family", "opf"),
  pg_extension: (_, row) => `extension ${textIn(row, "extname")}`,
  pg_constraint: (call, row) =>
    `constraint ${textIn(row, "conname")} on ${describeObject(call, classOid("pg_class"), numberIn(row, "conrelid"), 0)}`,
  pg_cast({ execution: { environment } }, row) {
    const [from, to] = ["castsource", "casttarget"].map((it) => environment.names.textOf("regtype", numberIn(row, it)));
    return `cast from ${from} to ${to}`;
  },
};

function indexOf(call: SystemCall, oid: Oid): Index | undefined {
  const table = call.catalog.tableOf(numberIn(call.first("pg_index", "indexrelid", oid), "indrelid"));
  return table?.indexes.find((index) => index.oid === oid);
}

function columnProperty(call: SystemCall, oid: Oid, column: number, name: string): boolean | undefined {
  const index = indexOf(call, oid);
  const part = index?.key[column - 1];
  if (index === undefined || part === undefined) return undefined;
  const isOrdered = accessMethods[accessMethodOf(index)].hasOrder === true;
  const properties = {
    asc: !part.isDescending,
    desc: part.isDescending,
    nulls_first: part.nullsFirst,
    nulls_last: !part.nullsFirst,
    orderable: true,
    distance_orderable: false,
    returnable: true,
    search_array: true,
    search_nulls: true,
  };
  const value = new Map(Object.entries(properties)).get(name.toLowerCase());
  return value === undefined ? undefined : value && isOrdered;
}

/** As in PostgreSQL, although queries here may use an index in other ways. */
function indexProperty(method: AccessMethod, name: string): boolean | undefined {
  const isTree = method === "btree";
  const properties = {
    clusterable: isTree || method === "gist",
    index_scan: method !== "gin" && method !== "brin",
    bitmap_scan: accessMethods[method].extension === undefined,
    backward_scan: isTree || method === "hash",
  };
  return new Map(Object.entries(properties)).get(name.toLowerCase());
}

function methodProperty(call: SystemCall, oid: Oid, name: string): boolean | undefined {
  const method = call.first("pg_am", "oid", oid)?.["amname"];
  if (typeof method !== "string" || !isAccessMethod(method)) return undefined;
  const { hasOrder, isUnique, isMulticolumn, hasExclusion, hasInclude } = accessMethods[method];
  const properties = {
    can_order: hasOrder === true,
    can_unique: isUnique === true,
    can_multi_col: isMulticolumn === true,
    can_exclude: hasExclusion === true,
    can_include: hasInclude === true,
  };
  return new Map(Object.entries(properties)).get(name.toLowerCase());
}

const CATEGORIES: Readonly<Record<string, string>> = {
  U: "unreserved",
  C: "unreserved (cannot be function or type name)",
  T: "reserved (can be function or type name)",
  R: "reserved",
};

const keywordRows = (): readonly SystemRow[] =>
  Array.from(keywords.matchAll(/(\w+) (\w)(!?),/g), ([, word, catcode = "", mark]) => ({
    word,
    catcode,
    barelabel: mark === "",
    catdesc: CATEGORIES[catcode],
    baredesc: mark === "" ? "can be bare label" : "requires AS",
  }));

const UNITS = ["bytes", "kb", "mb", "gb", "tb", "pb"];

/** The inverse of `pg_size_pretty`. */
function sizeBytes(_: SystemCall, text: string): bigint {
  const invalid = (fields = {}): SqlError => new SqlError("22023", `invalid size: "${text}"`, fields);
  const [, number, unit = ""] = /^([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)\s*(.*)$/is.exec(text.trim()) ?? [];
  if (number === undefined) throw invalid();
  const power = unit === "" ? 0 : UNITS.indexOf(unit.toLowerCase());
  if (power < 0) {
    const hint = 'Valid units are "bytes", "kB", "MB", "GB", "TB", and "PB".';
    throw invalid({ detail: `Invalid size unit: "${unit}".`, hint });
  }
  const bytes = Number(number) * 1_024 ** power;
  if (!(Math.abs(bytes) < 2 ** 63)) throw new SqlError("22003", "bigint out of range");
  return BigInt(Math.sign(bytes) * Math.round(Math.abs(bytes)));
}

export const objectPart: SystemPart = {
  builtinRows: { pg_get_keywords: keywordRows },
  functions: [
    systemFunction("pg_describe_object(oid, oid, int4) text", describeObject),
    systemFunction("pg_index_column_has_property(regclass, int4, text) bool", columnProperty),
    systemFunction("pg_index_has_property(regclass, text) bool", (call, oid: Oid, name: string) => {
      const index = indexOf(call, oid);
      return index && indexProperty(accessMethodOf(index), name);
    }),
    systemFunction("pg_indexam_has_property(oid, text) bool", methodProperty),
    systemFunction("oidvectortypes(oidvector) text", ({ execution: { environment } }, { items }: SqlArray) =>
      items.map((oid) => environment.names.textOf("regtype", Number(oid)) ?? "???").join(", "),
    ),
    tableFunction("pg_tablespace_databases(oid)", "pg_tablespace_databases oid", async (call, tablespace) =>
      tablespace === DEFAULT_TABLESPACE ? (await call.all("pg_database")).map((row) => [numberIn(row, "oid")]) : [],
    ),
    systemFunction("pg_filenode_relation(oid, oid) regclass", (call, tablespace, storage) => {
      const isHere = storage !== 0 && (tablespace === 0 || tablespace === DEFAULT_TABLESPACE);
      const row = isHere ? call.first("pg_class", "relfilenode", storage) : undefined;
      return row && numberIn(row, "oid");
    }),
    systemFunction("pg_relation_filenode(regclass) oid", (call, oid) => {
      const storage = numberIn(call.first("pg_class", "oid", oid), "relfilenode");
      return storage === 0 ? null : storage;
    }),
    systemFunction("pg_get_replica_identity_index(regclass) regclass", ({ catalog }, oid: Oid) => {
      const table = catalog.tableOf(oid);
      return table && identityIndex(table)?.oid;
    }),
    ...identityFunctions,
    systemFunction("pg_size_bytes(text) int8", sizeBytes),
    systemFunction("pg_jit_available() bool", () => false),
  ],
};
