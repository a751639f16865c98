/** The output variables of query nodes, and tree traversal. */
import type { Cte, Expression, QueryNode, SetFunction, SortKey, Variable, WindowFrame } from "./bound-tree.ts";
import { spend } from "./planning-steps.ts";

/** A cache, because each join in a chain needs the variables of all joins below it. */
const ofJoins = new WeakMap<QueryNode, readonly Variable[]>();

export function variablesOf(node: QueryNode): readonly Variable[] {
  const variables = (node.type === "join" ? ofJoins.get(node) : undefined) ?? findVariables(node);
  if (node.type === "join") ofJoins.set(node, variables);
  spend(1 + variables.length); // the caller iterates over them
  return variables;
}

export const idsOf = (variables: readonly Variable[]): Set<number> => new Set(variables.map(({ id }) => id));

function findVariables(node: QueryNode): readonly Variable[] {
  switch (node.type) {
    case "one-row":
      return [];
    case "scan":
      return [...node.columns, node.identity.key, node.identity.stored];
    case "values":
    case "cte-scan":
    case "virtual-scan":
      return node.variables;
    case "functions":
      return [
        ...node.functions.flatMap(({ variables }) => variables),
        ...(node.ordinality === undefined ? [] : [node.ordinality]),
      ];
    case "project":
      return node.outputs.map(({ variable }) => variable);
    case "project-set":
      return [...variablesOf(node.input), ...node.sets.flatMap(({ variables }) => variables)];
    case "filter":
    case "sort":
    case "distinct":
    case "limit":
    case "with":
    case "lock":
      return variablesOf(node.input);
    case "join":
      return node.kind === "semi" || node.kind === "anti"
        ? variablesOf(node.left)
        : variablesOf(node.left).concat(variablesOf(node.right));
    case "aggregate":
      return [
        ...node.keys.map(({ variable }) => variable),
        ...node.aggregates.map(({ variable }) => variable),
        ...(node.setNumber === undefined ? [] : [node.setNumber]),
      ];
    case "window":
      return [...variablesOf(node.input), ...node.calls.map(({ variable }) => variable)];
    case "set-operation":
    case "recursive-union":
      return node.columns.map(({ variable }) => variable);
  }
}

export function inputsOf(node: QueryNode): readonly QueryNode[] {
  switch (node.type) {
    case "one-row":
    case "scan":
    case "values":
    case "functions":
    case "cte-scan":
    case "virtual-scan":
      return [];
    case "join":
    case "set-operation":
      return [node.left, node.right];
    case "recursive-union":
      return [node.start, node.step];
    case "with":
      return [...node.ctes.flatMap(({ query }) => (query === undefined ? [] : [query])), node.input];
    case "project":
    case "project-set":
    case "filter":
    case "aggregate":
    case "window":
    case "sort":
    case "distinct":
    case "limit":
    case "lock":
      return [node.input];
  }
}

export const hasLocks = (node: QueryNode): boolean => node.type === "lock" || inputsOf(node).some(hasLocks);

export function mapInputs(node: QueryNode, map: (input: QueryNode) => QueryNode): QueryNode {
  spend(4);
  switch (node.type) {
    case "one-row":
    case "scan":
    case "values":
    case "functions":
    case "cte-scan":
    case "virtual-scan":
      return node;
    case "join":
    case "set-operation":
      return { ...node, left: map(node.left), right: map(node.right) };
    case "recursive-union":
      return { ...node, start: map(node.start), step: map(node.step) };
    case "with":
      // references point to the CTE object, so it is updated in place
      for (const cte of node.ctes) if (cte.query !== undefined) cte.query = map(cte.query);
      return { ...node, input: map(node.input) };
    case "project":
    case "project-set":
    case "filter":
    case "aggregate":
    case "window":
    case "sort":
    case "distinct":
    case "limit":
    case "lock":
      return { ...node, input: map(node.input) };
  }
}

/**
 * Copies the CTEs that the node defines, so that `mapInputs` leaves the original ones unchanged, and redirects a
 * reference to its copy. Call it for each node from the top down, with the same `copies`.
 */
export function withCopiedCtes(node: QueryNode, copies: WeakMap<Cte, Cte>): QueryNode {
  const copyOf = (cte: Cte): Cte => copies.get(cte) ?? cte;
  if (node.type === "cte-scan" || node.type === "recursive-union") return { ...node, cte: copyOf(node.cte) };
  if (node.type !== "with") return node;
  for (const cte of node.ctes) copies.set(cte, { ...cte });
  return { ...node, ctes: node.ctes.map(copyOf) };
}

type Map = (e: Expression) => Expression;

const mapKeys = (keys: readonly SortKey[], map: Map): readonly SortKey[] =>
  keys.map((key) => ({ ...key, expression: map(key.expression) }));

const mapSets = (sets: readonly SetFunction[], map: Map): readonly SetFunction[] =>
  sets.map((set) => ({ ...set, args: set.args.map(map) }));

function mapFrame(frame: WindowFrame, map: Map): WindowFrame {
  const bound = (at: WindowFrame["start"]): WindowFrame["start"] =>
    at.type === "offset" ? { ...at, offset: map(at.offset) } : at;
  return { ...frame, start: bound(frame.start), end: bound(frame.end) };
}

/** Returns the node with its own expressions mapped, but not those of its inputs. */
export function mapExpressions(node: QueryNode, map: Map): QueryNode {
  spend(4);
  switch (node.type) {
    case "one-row":
    case "scan":
    case "cte-scan":
    case "virtual-scan":
    case "set-operation":
    case "recursive-union":
    case "with":
    case "lock":
      return node;
    case "values":
      spend((node.rows.length * node.variables.length) >> 2);
      return { ...node, rows: node.rows.map((row) => row.map(map)) };
    case "functions":
      return { ...node, functions: mapSets(node.functions, map) };
    case "project":
      return { ...node, outputs: node.outputs.map((output) => ({ ...output, expression: map(output.expression) })) };
    case "project-set":
      return { ...node, sets: mapSets(node.sets, map) };
    case "filter":
      return { ...node, condition: map(node.condition) };
    case "join":
      return { ...node, condition: node.condition && map(node.condition) };
    case "aggregate":
      return {
        ...node,
        keys: node.keys.map((key) => ({ ...key, expression: map(key.expression) })),
        aggregates: node.aggregates.map((call) => ({
          ...call,
          args: call.args.map(map),
          directArgs: call.directArgs.map(map),
          filter: call.filter && map(call.filter),
          order: mapKeys(call.order, map),
        })),
      };
    case "window":
      return {
        ...node,
        partition: node.partition.map(map),
        order: mapKeys(node.order, map),
        frame: mapFrame(node.frame, map),
        calls: node.calls.map((call) => ({
          ...call,
          args: call.args.map(map),
          filter: call.filter && map(call.filter),
        })),
      };
    case "sort":
      return { ...node, keys: mapKeys(node.keys, map) };
    case "distinct":
      return { ...node, on: node.on?.map(map) };
    case "limit":
      return {
        ...node,
        count: node.count && map(node.count),
        offset: node.offset && map(node.offset),
        ties: node.ties && mapKeys(node.ties, map),
      };
  }
}

/** Maps the expressions of the whole tree. */
export function mapTree(node: QueryNode, map: Map): QueryNode {
  return mapExpressions(
    mapInputs(node, (input) => mapTree(input, map)),
    map,
  );
}

/** Calls `visit` for each top-level expression in the tree. `visit` must descend into the children itself. */
export function visitExpressions(node: QueryNode, visit: (e: Expression) => void): void {
  mapExpressions(node, (e) => {
    visit(e);
    return e;
  });
  for (const input of inputsOf(node)) visitExpressions(input, visit);
}

/** Whether `test` holds for a top-level expression anywhere in the tree. */
export function someExpression(node: QueryNode, test: (e: Expression) => boolean): boolean {
  let found = false;
  visitExpressions(node, (e) => (found ||= test(e)));
  return found;
}
