/**
 * CREATE SCHEMA with other statements in it.
 * Source  PostgreSQL 15, its reference page.
 */
import type { CreateSchemaStmt, Node, RangeVar } from "@pgsql/types";
import { as, tagOf } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { createSchema } from "./types.ts";

/** The statements run by kind, so that an index may be written before its table. */
const order: readonly string[] = [
  "CreateSeqStmt",
  "CreateStmt",
  "ViewStmt",
  "IndexStmt",
  "CreateTrigStmt",
  "GrantStmt",
];

const relationOf = (node: Node): RangeVar | undefined =>
  as(node, "CreateSeqStmt")?.sequence ??
  as(node, "ViewStmt")?.view ??
  (as(node, "CreateStmt") ?? as(node, "IndexStmt") ?? as(node, "CreateTrigStmt"))?.relation;

export async function createSchemaWithElements(
  ddl: DdlContext,
  statement: CreateSchemaStmt,
  run: (ddl: DdlContext, node: Node) => Promise<string>,
): Promise<string> {
  const tag = createSchema(ddl, statement);
  const { schemaElts: elements = [], authrole, schemaname } = statement;
  if (elements.length === 0) return tag;
  const owner = ddl.owner(authrole);
  const name = schemaname ?? owner;
  if (!ddl.authority.ownsAll) ddl.authority.requireMember(owner);
  for (const { schemaname: other = name, relpersistence } of elements.flatMap((node) => relationOf(node) ?? [])) {
    if (other !== name)
      throw ddl.error("42P15", `CREATE specifies a schema (${other}) different from the one being created (${name})`);
    if (relpersistence === "t") throw ddl.error("42P16", "cannot create temporary relation in non-temporary schema");
  }
  for (const element of elements.toSorted((a, b) => order.indexOf(tagOf(a)) - order.indexOf(tagOf(b)))) {
    const node = JSON.parse(JSON.stringify(element)) as Node; // a copy, because trees are shared
    Object.assign(relationOf(node) ?? {}, { schemaname: name });
    await run(ddl.inSchema(name, owner), node);
  }
  return tag;
}
