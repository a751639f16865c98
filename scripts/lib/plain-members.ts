/**
 * Turns private members (`this.#count`) into ordinary ones (`this.$count`) in the bundle of the `althing` command. See
 * ADR 48.
 *
 * V8 treats a private name as a computed key. Only its top-tier compiler makes that as cheap as a plain name, and most
 * of a node's code reaches that tier late or never. The sources keep `#`, so TypeScript still checks access.
 *
 * A subclass prefixes its own name (`$Leader$count`), because its base class may also have a `#count`.
 */
import { parseSync } from "vite";

interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly [part: string]: unknown;
}

/** Maps each private name in scope to its replacement. */
type Names = ReadonlyMap<string, string>;

/**
 * `code` is a JavaScript module. Line numbers are preserved.
 * @throws Error for a syntax error, and for code whose meaning would change: `#name in object`, and an anonymous
 * subclass.
 */
export function withPlainMembers(code: string): string {
  const found: { readonly start: number; readonly end: number; readonly name: string }[] = [];
  const visit = (node: SyntaxNode, outer: Names): void => {
    if (node.type === "PrivateIdentifier") {
      found.push({ start: node.start, end: node.end, name: outer.get(String(node["name"])) ?? "" });
      return;
    }
    if (node["operator"] === "in" && partsOf(node)[0]?.type === "PrivateIdentifier")
      throw new Error(
        `Cannot bundle \`${code.slice(node.start, node.end)}\`: other classes may have the name. Use instanceof`,
      );
    const isClass = node.type === "ClassDeclaration" || node.type === "ClassExpression";
    for (const part of partsOf(node))
      visit(part, isClass && part === node["body"] ? namesIn(node, part, outer) : outer);
  };
  const { program, errors } = parseSync("module.js", code);
  if (errors[0] !== undefined) throw new Error(`Cannot bundle a module: ${errors[0].message}`);
  visit(program as unknown as SyntaxNode, new Map());
  let result = "";
  let at = 0;
  for (const { start, end, name } of found.sort((a, b) => a.start - b.start)) {
    result += code.slice(at, start) + name;
    at = end;
  }
  return result + code.slice(at);
}

function namesIn(owner: SyntaxNode, body: SyntaxNode, outer: Names): Names {
  const names = new Map(outer);
  for (const { key } of partsOf(body)) {
    if (isNode(key) && key.type === "PrivateIdentifier")
      names.set(String(key["name"]), `${prefixOf(owner)}${String(key["name"])}`);
  }
  return names;
}

function prefixOf({ id, superClass }: SyntaxNode): string {
  if (!isNode(superClass)) return "$";
  if (!isNode(id))
    throw new Error("Cannot bundle a class that extends another, has private members and no name. Give it one");
  return `$${String(id["name"])}$`;
}

function partsOf(node: SyntaxNode): SyntaxNode[] {
  return Object.values(node).flat().filter(isNode);
}

function isNode(value: unknown): value is SyntaxNode {
  return typeof value === "object" && value !== null && "type" in value && "start" in value;
}
