/** What the binder resolved each node of a parse tree to. `definitions/` prints the tree with it. */
import type { Node } from "@pgsql/types";
import type { Expression } from "../bound/bound-tree.ts";
import type { ScopeTable } from "./scope.ts";

export class BindTrace {
  readonly expressions: Map<Node, Expression> = new Map();
  /** The result of the last coercion that changed the type of an expression. */
  readonly coercions: Map<Expression, Expression> = new Map();
  readonly fromItems: Map<Node, readonly ScopeTable[]> = new Map();

  /** Returns a copy, because the binder may use one expression for several nodes. */
  expression(node: Node, e: Expression): Expression {
    const copy = { ...e };
    this.expressions.set(node, copy);
    return copy;
  }
}
