/** The nodes of the parse tree are objects with one key, which names their type: `{ SelectStmt: { … } }`. */
import type { Node } from "@pgsql/types";

/** `SelectStmt` | `A_Const` | … */
export type NodeTag = Node extends infer N ? (N extends N ? keyof N : never) : never;

/** The fields of the node with a tag. */
export type NodeOf<T extends NodeTag> = Extract<Node, Readonly<Record<T, unknown>>>[T];

export function tagOf(node: Node): NodeTag {
  for (const tag in node) return tag as NodeTag;
  throw new TypeError("a node without a type");
}

/** The node's fields if it has this tag. */
export function as<T extends NodeTag>(node: Node | undefined, tag: T): NodeOf<T> | undefined {
  return node !== undefined && tag in node ? (node as unknown as Readonly<Record<T, NodeOf<T>>>)[tag] : undefined;
}

/** The text of a String node. Qualified names are lists of such nodes. */
export function nameOf(node: Node | undefined): string {
  return as(node, "String")?.sval ?? "";
}

export function namesOf(nodes: readonly Node[] | undefined): readonly string[] {
  return (nodes ?? []).map(nameOf);
}

/** The start of a node in the text: the smallest location in it. */
export function startOfNode(node: unknown): number | undefined {
  if (typeof node !== "object" || node === null) return undefined;
  let least: number | undefined;
  for (const [name, child] of Object.entries(node)) {
    const start = name === "location" ? (child as number) : startOfNode(child);
    if (start !== undefined && start >= 0 && (least === undefined || start < least)) least = start;
  }
  return least;
}
