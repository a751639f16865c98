/**
 * The nodes of a placement, and changes of them. A placement depends on the set of nodes, not on the order in which
 * they were given. Therefore lists are sorted by id (Karger et al. 1997, section 4: views may differ in order).
 */
import { PlacementError } from "./placement-error.ts";

/** A node as the caller gives it. Other properties, such as an address, are not part of the placement. */
export interface NodeSpec {
  readonly id: string;
  /** The node's share of the keys compared with other nodes. Above 0; default 1. */
  readonly weight?: number;
  /** The failure domain: a rack or a data centre. Default: the empty name, which is one zone for all. */
  readonly zone?: string;
}

/** A node with all defaults filled in. */
export interface RingNode {
  readonly id: string;
  readonly weight: number;
  readonly zone: string;
}

export type NodeChange =
  | { readonly type: "add"; readonly node: NodeSpec }
  | { readonly type: "remove"; readonly id: string }
  | { readonly type: "reweight"; readonly id: string; readonly weight: number };

export const NODES_MAX = 65_535;
const WEIGHT_MAX = 2 ** 32;

/** Checks the list, fills in defaults and sorts by id (UTF-16 code units). Fails with `bad-node` or `bad-weight`. */
export function checkNodes(specs: readonly NodeSpec[]): readonly RingNode[] {
  return Object.freeze(checkNodesInOrder(specs).toSorted((a, b) => (a.id < b.id ? -1 : 1)));
}

/** Checks the list and fills in defaults, but keeps the order, for algorithms in which it matters. */
export function checkNodesInOrder(specs: readonly NodeSpec[]): readonly RingNode[] {
  const nodes = specs.map(checkNode);
  if (nodes.length === 0) throw new PlacementError("bad-node", "Cannot place keys: there is no node");
  if (nodes.length > NODES_MAX) {
    throw new PlacementError("bad-node", `Cannot place keys on ${nodes.length} nodes: ${NODES_MAX} is the limit`);
  }
  const ids = new Set<string>();
  for (const { id } of nodes) {
    if (ids.has(id)) throw new PlacementError("bad-node", `Cannot use the node ${id}: the id is used twice`, { id });
    ids.add(id);
  }
  return Object.freeze(nodes);
}

function checkNode(spec: NodeSpec): RingNode {
  const { id, weight = 1, zone = "" } = spec;
  if (typeof id !== "string" || id === "") {
    throw new PlacementError("bad-node", "Cannot use a node without an id", { id });
  }
  if (typeof zone !== "string")
    throw new PlacementError("bad-node", `Cannot use the node ${id}: its zone is not a string`);
  checkWeight(id, weight);
  return Object.freeze({ id, weight, zone });
}

function checkWeight(id: string, weight: number): void {
  if (typeof weight === "number" && weight > 0 && weight <= WEIGHT_MAX) return;
  const message = `Cannot give the node ${id} the weight ${weight}: it must be above 0 and at most ${WEIGHT_MAX}`;
  throw new PlacementError("bad-weight", message, { id, weight });
}

/** Returns a new list with the changes. Fails with `unknown-node`, `node-exists`, `bad-weight` or `bad-node`. */
export function applyChanges(nodes: readonly NodeSpec[], changes: readonly NodeChange[]): readonly NodeSpec[] {
  const result = [...nodes];
  const find = (id: string): number => {
    const index = result.findIndex((node) => node.id === id);
    if (index === -1)
      throw new PlacementError("unknown-node", `Cannot change the node ${id}: it does not exist`, { id });
    return index;
  };
  for (const change of changes) {
    switch (change.type) {
      case "add": {
        const { id } = change.node;
        if (result.some((node) => node.id === id)) {
          throw new PlacementError("node-exists", `Cannot add the node ${id}: it exists already`, { id });
        }
        result.push(checkNode(change.node));
        break;
      }
      case "remove":
        result.splice(find(change.id), 1);
        break;
      case "reweight": {
        const index = find(change.id);
        checkWeight(change.id, change.weight);
        result[index] = { ...(result[index] as NodeSpec), weight: change.weight }; // `find` has checked the index
        break;
      }
      default:
        throw new PlacementError("bad-setting", 'Cannot change the nodes: type must be "add", "remove" or "reweight"');
    }
  }
  return result;
}

/** Fails with `unsupported` unless all nodes have weight 1. */
export function rejectWeights(algorithm: string, nodes: readonly RingNode[]): void {
  const odd = nodes.find((node) => node.weight !== 1);
  if (odd === undefined) return;
  const message = `Cannot give the node ${odd.id} the weight ${odd.weight}: ${algorithm} hashing supports no weights`;
  throw new PlacementError("unsupported", message, { id: odd.id });
}
