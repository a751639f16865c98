/**
 * The privileges that a DDL statement needs on the objects that it names. They are checked before it runs, because its
 * locks, its work and its errors would already affect other users or reveal their rows.
 * Source  the section of each statement in PostgreSQL's documentation.
 */
import type { Node, ObjectType, RangeVar } from "@pgsql/types";
import { aclKindOf } from "../../catalog/acl.ts";
import { nounOf } from "../../catalog/authority.ts";
import type { CatalogObject } from "../../catalog/relation.ts";
import { SqlError } from "../../sql-error.ts";
import { as, nameOf, namesOf, nodesOf, visit } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import { rangeOf } from "../drop.ts";
import { nameNode } from "../named-objects.ts";
import { namedKinds } from "../object-kinds.ts";

/** False: the statement names no object that is known here, so its changes are checked afterwards. */
type Rule<T> = (ddl: DdlContext, statement: T) => boolean;
type Rules = { readonly [N in Node as keyof N]?: Rule<N[keyof N]> };

/** For statements that check privileges themselves. */
const ownChecks = (): boolean => true;

const rules: Rules = {
  AlterDefaultPrivilegesStmt: ownChecks,
  AlterEnumStmt: (ddl, { typeName = [] }) => ownsNamed(ddl, "OBJECT_TYPE", { object: { List: { items: typeName } } }),
  AlterObjectSchemaStmt: (ddl, statement) => ownsNamed(ddl, statement.objectType, statement),
  AlterOperatorStmt: (ddl, { opername = {} }) =>
    ownsNamed(ddl, "OBJECT_OPERATOR", { object: { ObjectWithArgs: opername } }),
  AlterOwnerStmt: (ddl, statement) => ownsNamed(ddl, statement.objectType, statement),
  AlterDomainStmt: (ddl, { typeName = [] }) => ownsNamed(ddl, "OBJECT_TYPE", { object: { List: { items: typeName } } }),
  AlterPolicyStmt: (ddl, { table }) => ownsRelation(ddl, table),
  AlterSeqStmt: (ddl, { sequence }) => ownsRelation(ddl, sequence),
  AlterTableStmt(ddl, { relation, cmds, objtype }) {
    const isKnown = ownsNamed(ddl, objtype, relation === undefined ? {} : { relation });
    for (const { subtype, def } of nodesOf(cmds, "AlterTableCmd"))
      if (subtype === "AT_AttachPartition") ownsRelation(ddl, as(def, "PartitionCmd")?.name);
    return isKnown;
  },
  CommentStmt: (ddl, statement) => ownsNamed(ddl, statement.objtype, statement),
  CreateFunctionStmt: ownChecks,
  CreatePolicyStmt: (ddl, { table }) => ownsRelation(ddl, table),
  CreateStmt(ddl, { inhRelations, tableElts }) {
    for (const parent of nodesOf(inhRelations, "RangeVar")) ownsRelation(ddl, parent);
    for (const { relation } of nodesOf(tableElts, "TableLikeClause")) {
      const source = ddl.find(relation) ?? ddl.findType(relation);
      if (source !== undefined) ddl.authority.require(source, aclKindOf(source) === "type" ? "U" : "r");
    }
    return true;
  },
  CreateTrigStmt(ddl, { relation }) {
    const table = ddl.find(relation);
    if (table !== undefined) ddl.authority.require(table, "t");
    return table !== undefined;
  },
  DefineStmt: (_, { kind }) => kind === "OBJECT_AGGREGATE",
  DropOwnedStmt: ownChecks,
  DropStmt: (ddl, { removeType, objects = [] }) =>
    objects.map((object) => ownsNamed(ddl, removeType, { object }, "drop")).every((isKnown) => isKnown) ||
    objects.length > 1,
  GrantStmt: ownChecks,
  IndexStmt: (ddl, { relation }) => ownsRelation(ddl, relation),
  ReassignOwnedStmt: ownChecks,
  RefreshMatViewStmt: ownChecks,
  ReindexStmt: ownChecks,
  RenameStmt: (ddl, statement) =>
    statement.renameType === "OBJECT_ROLE" || ownsNamed(ddl, statement.renameType, statement),
  TruncateStmt: ownChecks,
  // Only `createView` knows which view it replaces, because the query decides whether the view is temporary.
  ViewStmt: (_, { replace }) => replace === true,
};

/** Fails with 42501. Returns false if `ddl-checks.ts` has to check the ownership of whatever the statement changes. */
export function checkTargets(ddl: DdlContext, node: Node): boolean {
  const [[tag, statement] = []] = Object.entries(node);
  visit(node, (inner) => {
    for (const schema of qualifiersOf(inner))
      if (schema !== undefined) ddl.authority.requireUsage(ddl.change.catalog, schema);
  });
  // The key of a rule is the tag of the node that it takes.
  return (rules as Readonly<Record<string, Rule<unknown>>>)[tag ?? ""]?.(ddl, statement) ?? false;
}

/** These fields are qualified names in every node that has them. */
const nameFields = ["funcname", "objname", "names", "collname", "collation", "opclass"] as const;

/**
 * For the names that the binder resolves, because stored SQL is not checked when it is used. Their nodes may have no
 * tag. `DdlContext.pathFor` checks the names that DDL resolves itself.
 */
function qualifiersOf(node: Node): readonly (string | undefined)[] {
  const fields = node as Partial<Record<(typeof nameFields)[number], readonly Node[]>>;
  const position = "pct_type" in node && node.pct_type === true ? -3 : -2; // schema.table.column%TYPE
  const operator = namesOf(as(node, "A_Expr")?.name ?? as(node, "SubLink")?.operName).at(-2);
  return [
    as(node, "RangeVar")?.schemaname,
    operator,
    ...nameFields.map((field) => namesOf(fields[field]).at(position)),
  ];
}

type Command = "drop" | "alter";

/** The owner of a schema may drop the objects in it. */
function requireOwner(ddl: DdlContext, object: CatalogObject, command: Command, noun?: string, name?: string): true {
  const schema = object.kind === "schema" ? undefined : ddl.change.catalog.schemaOf(object.schema);
  if (command === "drop" && schema !== undefined && ddl.authority.owns(schema)) return true;
  ddl.authority.requireOwner({ ...object, name: name ?? object.name }, noun ?? nounOf(object));
  return true;
}

function ownsRelation(
  ddl: DdlContext,
  range: RangeVar | undefined,
  command: Command = "alter",
  noun?: string,
): boolean {
  const object = ddl.find(range) ?? ddl.findType(range);
  const index = ddl.find(range) === undefined ? ddl.findIndex(range) : undefined;
  if (index !== undefined) return requireOwner(ddl, index.table, command, "index", index.index.name);
  return object !== undefined && requireOwner(ddl, object, command, noun);
}

const relationTypes = /^OBJECT_(TABLE|VIEW|MATVIEW|SEQUENCE|INDEX)$/;
const partTypes = /^OBJECT_(COLUMN|ATTRIBUTE|TABCONSTRAINT|TRIGGER|POLICY)$/;

function ownsNamed(
  ddl: DdlContext,
  type: ObjectType | undefined,
  fields: Parameters<typeof nameNode>[0],
  command: Command = "alter",
): boolean {
  const { object, relation, subname } = fields;
  if (type === undefined) return false;
  // The statement skips a relation of another kind that comes first in the search path.
  const composite = type === "OBJECT_TYPE" || type === "OBJECT_ATTRIBUTE" ? ddl.findType(relation) : undefined;
  if (composite !== undefined) return requireOwner(ddl, composite, command);
  if (relation !== undefined) return ownsRelation(ddl, relation, command);
  if (relationTypes.test(type)) return ownsRelation(ddl, rangeOf(object), command);
  if (partTypes.test(type)) {
    const items = as(object, "List")?.items?.slice(0, -1) ?? [];
    return namesOf(items).length > 0 && ownsRelation(ddl, rangeOf({ List: { items } }), "alter", "relation");
  }
  const found =
    type === "OBJECT_SCHEMA"
      ? ddl.change.catalog.schema(subname ?? nameOf(object))
      : type === "OBJECT_TYPE" || type === "OBJECT_DOMAIN"
        ? ddl.findType(rangeOf(object))
        : registered(ddl, type, nameNode(fields), command);
  return found !== undefined && requireOwner(ddl, found, command);
}

function registered(ddl: DdlContext, objectType: ObjectType, name: Node, command: Command): CatalogObject | undefined {
  const found = namedKinds[objectType]?.find(ddl, name, { objectType, command, isOptional: false });
  return found === undefined || found instanceof SqlError ? undefined : ddl.change.catalog.objectOf(found.oid);
}
