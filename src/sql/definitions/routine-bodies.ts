/** The text of a body in the standard's syntax, with the names that the reader's search path requires. */
import type { Node, RangeVar } from "@pgsql/types";
import { visibleExtensions } from "../catalog/extensions.ts";
import type { Routine } from "../catalog/routine.ts";
import { functionsNamed } from "../functions/function-catalog.ts";
import { visibleRoutines } from "../query/bind/routine-resolution.ts";
import { declaredVariables } from "../query/bind/routine-variables.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, namesOf, visit } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import { expressionText } from "./expression-text.ts";
import type { DefinitionOptions } from "./printer.ts";
import { viewText } from "./query-text.ts";
import type { NameContext } from "./sql-names.ts";

/** undefined for a body in quotes. */
export function standardBodyText(options: DefinitionOptions, routine: Routine): string | undefined {
  const { standardBody } = routine;
  if (standardBody === undefined) return undefined;
  const { searchPath, form, statements } = standardBody;
  const [source = ""] = statements;
  const { catalog } = options.plan;
  const over = (text: string): DefinitionOptions => ({
    ...options,
    plan: { ...options.plan, variables: declaredVariables(catalog.types, routine, text) },
  });
  if (form === "return")
    return `RETURN ${expressionText(over(`SELECT ${source}`), { sql: source, searchPath }, { type: routine.resultType })}`;
  const texts = statements
    .flatMap((sql) => parseStatements(sql))
    .map(({ node, text: sql }) => {
      const select = as(node, "SelectStmt");
      const changes = JSON.stringify(node).search(/"(Insert|Update|Delete|Merge)Stmt":/) >= 0;
      if (select === undefined || changes) return ` ${qualifiedText({ catalog, searchPath }, node)};`;
      return viewText(over(sql), { query: { sql, searchPath }, columns: [] });
    });
  return `BEGIN ATOMIC\n${texts.map((text) => `${text}\n`).join("")}END`;
}

/** The printers do not know statements that change rows. This qualifies the user-defined names in the fresh `node`. */
function qualifiedText(author: NameContext, node: Node): string {
  const { catalog, searchPath } = author;
  const ctes = new Set<string | undefined>();
  visit(node, (inner) => ctes.add(as(inner, "CommonTableExpr")?.ctename));
  const qualify = (names: Node[] | undefined, schemaOf: (name: string) => string | undefined): void => {
    const schema = names?.length === 1 ? schemaOf(namesOf(names).join()) : undefined;
    if (schema !== undefined) names?.unshift({ String: { sval: schema } });
  };
  const functionSchema = (name: string): string | undefined =>
    functionsNamed(name).length > 0
      ? undefined
      : (catalog.schemaOf(visibleRoutines(author, [name])[0]?.schema ?? 0)?.name ??
        visibleExtensions(catalog, searchPath).find(({ contents }) => contents.named(name).length > 0)?.schemaName);
  const typeSchema = (name: string): string | undefined =>
    catalog.types.byName(name) === undefined
      ? searchPath.find((schema) => catalog.types.byName(name, schema) !== undefined)
      : undefined;
  // Nodes in typed fields have no tag, so relations and types are recognized by their fields.
  visit(node, (inner) => {
    const fields = inner as RangeVar & { readonly names?: Node[]; readonly funcname?: Node[] };
    qualify(fields.funcname, functionSchema);
    qualify(fields.names, typeSchema);
    if (fields.relname === undefined || fields.schemaname !== undefined || ctes.has(fields.relname)) return;
    const schema = catalog.schemaOf(catalog.relation(fields.relname, searchPath)?.schema ?? 0);
    if (schema !== undefined) fields.schemaname = schema.name;
  });
  return textOfNode(node);
}
