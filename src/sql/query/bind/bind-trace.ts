/** What the binder resolved each node of a parse tree to. `definitions/` prints the tree with it. */
import type { ColumnRef, InferClause, Node, RangeVar } from "@pgsql/types";
import type { Oid } from "../../catalog/relation.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { ScopeColumn, ScopeTable } from "./scope.ts";

export class BindTrace {
  readonly expressions: Map<Node, Expression> = new Map();
  /** The result of the last coercion that changed the type of an expression. */
  readonly coercions: Map<Expression, Expression> = new Map();
  /** The domain to which a literal is coerced. `coercions` has its coercion to the base type. */
  readonly domains: Map<Expression, SqlType> = new Map();
  /** The table that a column reference names, by the fields of the reference. */
  readonly tables: Map<readonly Node[], ScopeTable> = new Map();
  /** The column that a reference names, by its fields. Unlike in `expressions`, it is not a copy. */
  readonly columns: Map<readonly Node[], Expression> = new Map();
  /** For the `a` in `(row).a`: the current name of the field, or the column of a FROM item. */
  readonly fields: Map<Node, string | Expression> = new Map();
  /** The columns of each `*` over a table whose columns have changed since the text was stored. */
  readonly stars: Map<ColumnRef, readonly ScopeColumn[]> = new Map();
  /** The target of a change, once for each clause that binds it. */
  readonly targets: (readonly [RangeVar, ScopeTable])[] = [];
  /** The current name of the constraint in ON CONFLICT. */
  readonly constraints: Map<InferClause, string> = new Map();
  readonly fromItems: Map<Node, readonly ScopeTable[]> = new Map();
  /** The functions, operators and extensions that a node uses itself, without those of its children. */
  readonly objects: Map<Node, readonly Oid[]> = new Map();
  #objects: Oid[] = [];

  /** For `PlanContext.onObject`. */
  object(oid: Oid): void {
    this.#objects.push(oid);
  }

  /** Returns a copy, because the binder may use one expression for several nodes. */
  expression(node: Node, bind: () => Expression): Expression {
    const e = { ...this.#within(node, bind) };
    this.expressions.set(node, e);
    return e;
  }

  fromItem<T extends { readonly tables: readonly ScopeTable[] }>(node: Node, bind: () => T): T {
    const item = this.#within(node, bind);
    this.fromItems.set(node, item.tables);
    return item;
  }

  #within<T>(node: Node, bind: () => T): T {
    const outer = this.#objects;
    this.#objects = [];
    this.objects.set(node, this.#objects);
    try {
      return bind();
    } finally {
      this.#objects = outer;
    }
  }
}
