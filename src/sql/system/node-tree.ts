/** Values of the type `pg_node_tree`, such as `pg_attrdef.adbin`. Only `pg_get_expr` interprets them. */
import type { Oid, StoredExpression } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";

export type NodeTree =
  | {
      /** Printed with commas between them. */
      readonly expressions: readonly StoredExpression[];
      /** The type of the column or parameter, for a default. */
      readonly type?: Oid;
      /** The type of VALUE, for the check of a domain. */
      readonly value?: Oid;
      /** The names of the rows, for the condition of a trigger. */
      readonly rows?: readonly string[];
    }
  /** Printed as is. */
  | { readonly text: string };

export const nodeTree = (tree: NodeTree): string => JSON.stringify(tree);

/** The tree of no expression, in a column that cannot be null. */
export const NO_TREE = "<>";

/** undefined for no expression. */
export const treeOf = (expression: StoredExpression | undefined): string | undefined =>
  expression && nodeTree({ expressions: [expression] });

export function parseNodeTree(value: string): NodeTree {
  if (value === NO_TREE) return { text: "" };
  if (value.startsWith("(")) throw new SqlError("22023", "input is a query, not an expression"); // `ruleAction`
  return JSON.parse(value) as NodeTree; // clients cannot create one
}
