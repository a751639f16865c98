/** The nodes of the parse tree are objects with one key, which names their type: `{ SelectStmt: { … } }`. */
import type { DefElem, Node } from "@pgsql/types";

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

/** The fields of the nodes that have this tag. */
export const nodesOf = <T extends NodeTag>(nodes: readonly Node[] | undefined, tag: T): readonly NodeOf<T>[] =>
  (nodes ?? []).map((node) => as(node, tag)).filter((fields) => fields !== undefined);

/** If the option is repeated, the last one applies. */
export const optionNamed = (options: readonly Node[], name: string): DefElem | undefined =>
  nodesOf(options, "DefElem").findLast(({ defname }) => defname === name);

/** The first expression in the select list of a query. */
export const firstTarget = (query: Node | undefined): Node | undefined =>
  as(as(query, "SelectStmt")?.targetList?.[0], "ResTarget")?.val;

/** Calls `work` for every node of a tree, and for the fields of nodes, which have no tag. */
export function visit(value: unknown, work: (node: Node) => void): void {
  if (typeof value !== "object" || value === null) return;
  if (!Array.isArray(value)) work(value as Node);
  for (const inner of Object.values(value)) visit(inner, work);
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
  let min: number | undefined;
  for (const [name, child] of Object.entries(node)) {
    const start = name === "location" ? (child as number) : startOfNode(child);
    if (start !== undefined && start >= 0 && (min === undefined || start < min)) min = start;
  }
  return min;
}

/** Fields that do not affect the meaning: locations, and whether a call used SQL syntax, as in `a AT TIME ZONE b`. */
const ignoredFields = /location$|list_(start|end)$|^funcformat$/;

export function isSameTree(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || a === null || typeof b !== "object" || b === null) return a === b;
  if (Array.isArray(a)) return Array.isArray(b) && a.length === b.length && a.every((it, i) => isSameTree(it, b[i]));
  return Object.keys({ ...a, ...b }).every(
    (name) => ignoredFields.test(name) || isSameTree(fieldOf(a, name), fieldOf(b, name)),
  );
}

/** The parser omits empty lists. The deparser writes `pg_catalog.text` as `text`, and `"json"` as `json`. */
function fieldOf(node: object, name: string): unknown {
  const field: unknown = Reflect.get(node, name);
  if (!Array.isArray(field)) return field;
  if (name === "names" && field.length === 2 && nameOf(field[0] as Node) === "pg_catalog") return field.slice(1);
  return field.length === 0 ? undefined : field;
}
