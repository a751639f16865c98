/** The table of DDL statements. A feature adds a line for each of its statements. */

import type { DefineStmt, Node, ObjectType } from "@pgsql/types";
import { notSupported } from "../sql-error.ts";
import { as, tagOf } from "../syntax/node-tag.ts";
import { subscriptionTag } from "../syntax/subscription-tag.ts";
import { alterTable } from "./alter-table.ts";
import { createCollation } from "./collations.ts";
import { createTable } from "./create-table.ts";
import { createTrigger } from "./create-trigger.ts";
import type { DdlContext } from "./ddl-context.ts";
import { alterDomain, createDomain } from "./domains.ts";
import { drop } from "./drop.ts";
import { alterEventTrigger, createEventTrigger } from "./events/event-triggers.ts";
import { alterStatistics, createStatistics } from "./extended-statistics.ts";
import { createExtension, updateExtension } from "./extensions.ts";
import { createIndex } from "./indexes.ts";
import { keepBindings } from "./keep-bindings.ts";
import { keywordsOf } from "./object-kind.ts";
import { alterOperator, createOperator } from "./operators.ts";
import { inheritTriggers } from "./partitions/inherited-triggers.ts";
import { alterClusterObject } from "./privileges/cluster-objects.ts";
import { alterDatabaseSet } from "./privileges/databases.ts";
import { withPrivileges } from "./privileges/ddl-checks.ts";
import { alterDefaultPrivileges } from "./privileges/default-privileges.ts";
import { grant } from "./privileges/grant.ts";
import { grantRole } from "./privileges/memberships.ts";
import { alterPolicy, createPolicy } from "./privileges/policies.ts";
import { alterRole, alterRoleSet, createRole, dropRole } from "./privileges/role-statements.ts";
import { dropOwned, reassignOwned } from "./privileges/role-uses.ts";
import { alterPublication, createPublication, lockNewlyCaptured } from "./publications.ts";
import { createRange } from "./range-types.ts";
import { cluster } from "./recorded-options.ts";
import { reindex } from "./reindex.ts";
import { changeOwner, comment, rename, setSchema } from "./rename.ts";
import { createAggregate } from "./routines/create-aggregate.ts";
import { alterRoutine, createRoutine } from "./routines/create-routine.ts";
import { createSchemaWithElements } from "./schema-elements.ts";
import { alterSequence, createSequence } from "./sequences.ts";
import { checkNoTemporaryNames } from "./temporary-names.ts";
import { alterConfiguration, alterDictionary, createConfiguration, createDictionary } from "./text-search.ts";
import { truncate } from "./truncate.ts";
import { alterEnum, createComposite, createEnum } from "./types.ts";
import { withViewLocks } from "./view-locks.ts";
import { createView } from "./views.ts";

/** The name of a statement in error messages, with `%` for the kind of object, and a function for its tag. */
type DdlStatement<T> = readonly [name: string, run: (ddl: DdlContext, statement: T) => Promise<string> | string];

type DdlStatements = { readonly [N in Node as keyof N]?: DdlStatement<N[keyof N]> };

/** The statements of the form CREATE kind name (option = value, …). */
const definitions: Partial<Record<ObjectType, DdlStatement<DefineStmt>[1]>> = {
  OBJECT_AGGREGATE: createAggregate,
  OBJECT_TSCONFIGURATION: createConfiguration,
  OBJECT_TSDICTIONARY: createDictionary,
  OBJECT_COLLATION: createCollation,
  OBJECT_OPERATOR: createOperator,
};

function define(ddl: DdlContext, statement: DefineStmt): Promise<string> | string {
  const run = definitions[statement.kind ?? "OBJECT_TYPE"];
  if (run !== undefined) return run(ddl, statement);
  throw notSupported(statement.kind === "OBJECT_TYPE" ? "a base type" : `CREATE ${keywordsOf(statement.kind)}`);
}

/** In alphabetical order. */
const statements: DdlStatements = {
  AlterDatabaseSetStmt: ["ALTER DATABASE", alterDatabaseSet],
  AlterDefaultPrivilegesStmt: ["ALTER DEFAULT PRIVILEGES", alterDefaultPrivileges],
  AlterDomainStmt: ["ALTER DOMAIN", alterDomain],
  AlterEnumStmt: ["ALTER TYPE", alterEnum],
  AlterEventTrigStmt: ["ALTER EVENT TRIGGER", alterEventTrigger],
  AlterExtensionStmt: ["ALTER EXTENSION", updateExtension],
  AlterFunctionStmt: ["ALTER %", alterRoutine],
  AlterObjectSchemaStmt: ["ALTER %", setSchema],
  AlterOperatorStmt: ["ALTER OPERATOR", alterOperator],
  AlterOwnerStmt: ["ALTER %", changeOwner],
  AlterPolicyStmt: ["ALTER POLICY", alterPolicy],
  AlterPublicationStmt: ["ALTER PUBLICATION", alterPublication],
  AlterRoleSetStmt: ["ALTER ROLE", alterRoleSet],
  AlterRoleStmt: ["ALTER ROLE", alterRole],
  AlterSeqStmt: ["ALTER SEQUENCE", alterSequence],
  AlterStatsStmt: ["ALTER STATISTICS", alterStatistics],
  AlterTableStmt: ["ALTER %", async (ddl, statement) => (await alterTable(ddl, statement)).tag],
  ClusterStmt: ["CLUSTER", cluster],
  AlterTSConfigurationStmt: ["ALTER TEXT SEARCH CONFIGURATION", alterConfiguration],
  AlterTSDictionaryStmt: ["ALTER TEXT SEARCH DICTIONARY", alterDictionary],
  CommentStmt: ["COMMENT", comment],
  CompositeTypeStmt: ["CREATE TYPE", createComposite],
  CreateDomainStmt: ["CREATE DOMAIN", createDomain],
  CreateEnumStmt: ["CREATE TYPE", createEnum],
  CreateEventTrigStmt: ["CREATE EVENT TRIGGER", createEventTrigger],
  CreateExtensionStmt: ["CREATE EXTENSION", createExtension],
  CreatePolicyStmt: ["CREATE POLICY", createPolicy],
  CreatePublicationStmt: ["CREATE PUBLICATION", createPublication],
  CreateRangeStmt: ["CREATE TYPE", createRange],
  CreateFunctionStmt: ["CREATE FUNCTION", createRoutine],
  CreateRoleStmt: ["CREATE ROLE", createRole],
  CreateSchemaStmt: ["CREATE SCHEMA", (ddl, statement) => createSchemaWithElements(ddl, statement, runElement)],
  CreateSeqStmt: ["CREATE SEQUENCE", createSequence],
  CreateStatsStmt: ["CREATE STATISTICS", createStatistics],
  CreateStmt: ["CREATE TABLE", createTable],
  CreateTrigStmt: ["CREATE TRIGGER", createTrigger],
  DefineStmt: ["CREATE %", define],
  DropOwnedStmt: ["DROP OWNED", dropOwned],
  DropRoleStmt: ["DROP ROLE", dropRole],
  DropStmt: ["DROP %", drop],
  GrantRoleStmt: ["GRANT ROLE", grantRole],
  GrantStmt: ["GRANT", grant],
  IndexStmt: ["CREATE INDEX", createIndex],
  ReassignOwnedStmt: ["REASSIGN OWNED", reassignOwned],
  ReindexStmt: ["REINDEX", reindex],
  RenameStmt: ["ALTER %", rename],
  TruncateStmt: ["TRUNCATE TABLE", truncate],
  ViewStmt: ["CREATE VIEW", createView],
};

// The key of an entry is the tag of the node that its function takes.
const statementOf = (node: Node): DdlStatement<unknown> | undefined =>
  (statements as Readonly<Record<string, DdlStatement<unknown>>>)[tagOf(node)];

export const isDdl = (node: Node): boolean => statementOf(node) !== undefined && subscriptionTag(node) === undefined;

/** `DROP VIEW`, for errors. */
export function nameOfDdl(node: Node): string {
  const kind =
    as(node, "AlterTableStmt")?.objtype ??
    as(node, "DropStmt")?.removeType ??
    as(node, "RenameStmt")?.renameType ??
    as(node, "DefineStmt")?.kind ??
    as(node, "AlterFunctionStmt")?.objtype ??
    (as(node, "AlterObjectSchemaStmt") ?? as(node, "AlterOwnerStmt"))?.objectType;
  return (statementOf(node)?.[0] ?? "DDL").replace("%", keywordsOf(kind));
}

/** Runs DDL with its privilege checks, then gives stored SQL its bindings. */
export async function preservingReferences<T>(ddl: DdlContext, node: Node, work: () => Promise<T>): Promise<T> {
  const before = ddl.change.catalog;
  const result = await withViewLocks(ddl, node, () => withPrivileges(ddl, node, work));
  // Each element has done this for itself. Its names mean what they did after the earlier elements, not in `before`.
  if ("CreateSchemaStmt" in node) return result;
  checkNoTemporaryNames(ddl);
  await inheritTriggers(ddl, before);
  await keepBindings(ddl, before);
  await lockNewlyCaptured(ddl.change, before);
  return result;
}

const runElement = (ddl: DdlContext, node: Node): Promise<string> =>
  preservingReferences(ddl, node, () => runDdl(ddl, node));

/** Changes the catalog and the data that depends on it. Returns the command tag. */
export async function runDdl(ddl: DdlContext, node: Node): Promise<string> {
  const run = statementOf(node)?.[1];
  if (run === undefined) throw notSupported(tagOf(node).replace(/Stmt$/, ""));
  return await (alterClusterObject(ddl, node) ?? run(ddl, Object.values(node)[0]));
}
