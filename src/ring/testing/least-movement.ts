/**
 * An oracle for the least number of moves. It builds the network of `slot-flow.ts` edge by edge, and solves it with the
 * simplest algorithm: shortest paths by relaxation, with a large reward for lower bounds. It has no shortcuts and no
 * potentials.
 */

export interface MovementProblem {
  readonly slots: number;
  readonly replicas: number;
  readonly minZones: number;
  readonly zoneOf: readonly number[];
  readonly floors: readonly number[];
  readonly ceilings: readonly number[];
  /** Node indexes by slot, without the nodes that have left. */
  readonly before: readonly (readonly number[])[];
}

/** The maximum number of copies that can stay; undefined: no table is possible. */
export function maxRetained(problem: MovementProblem): number | undefined {
  const { slots, replicas, minZones, zoneOf, floors, ceilings, before } = problem;
  const zoneCount = Math.max(...zoneOf) + 1;
  const reward = slots * replicas + 1;
  const network = new Network();
  const source = network.vertex();
  const sink = network.vertex();
  const nodes = zoneOf.map(() => network.vertex());
  for (const [i, node] of nodes.entries()) {
    network.edge(node, sink, floors[i] ?? 0, -reward);
    network.edge(node, sink, (ceilings[i] ?? 0) - (floors[i] ?? 0), 0);
  }
  for (let slot = 0; slot < slots; slot++) {
    const own = network.vertex();
    const up = network.vertex();
    const down = network.vertex();
    network.edge(source, own, replicas, 0);
    network.edge(own, up, minZones, 0);
    network.edge(own, down, replicas - minZones, 0);
    for (let zone = 0; zone < zoneCount; zone++) {
      const pair = network.vertex();
      network.edge(up, pair, 1, 0);
      network.edge(down, pair, replicas - minZones, 0);
      for (const [i, node] of nodes.entries()) {
        if (zoneOf[i] === zone) network.edge(pair, node, 1, before[slot]?.includes(i) === true ? -1 : 0);
      }
    }
  }
  let cost = 0;
  for (let copy = 0; copy < slots * replicas; copy++) {
    const step = network.augment(source, sink);
    if (step === undefined) return undefined;
    cost += step;
  }
  const floorTotal = floors.reduce((sum, floor) => sum + floor, 0);
  return -cost - reward * floorTotal;
}

class Network {
  #count = 0;
  readonly #from: number[] = [];
  readonly #to: number[] = [];
  readonly #spare: number[] = [];
  readonly #cost: number[] = [];

  vertex(): number {
    return this.#count++;
  }

  /** Edge 2i goes forward, edge 2i + 1 back. */
  edge(from: number, to: number, capacity: number, cost: number): void {
    this.#from.push(from, to);
    this.#to.push(to, from);
    this.#spare.push(capacity, 0);
    this.#cost.push(cost, -cost);
  }

  /** Sends one unit along a cheapest path; returns its cost. */
  augment(source: number, sink: number): number | undefined {
    const distance = new Array<number>(this.#count).fill(Number.POSITIVE_INFINITY);
    const via = new Array<number>(this.#count).fill(-1);
    distance[source] = 0;
    for (let changed = true; changed;) {
      changed = false;
      for (let edge = 0; edge < this.#from.length; edge++) {
        const from = this.#from[edge] ?? 0;
        const to = this.#to[edge] ?? 0;
        const reach = (distance[from] ?? 0) + (this.#cost[edge] ?? 0);
        if ((this.#spare[edge] ?? 0) > 0 && reach < (distance[to] ?? 0)) {
          distance[to] = reach;
          via[to] = edge;
          changed = true;
        }
      }
    }
    const cost = distance[sink] ?? 0;
    if (cost === Number.POSITIVE_INFINITY) return undefined;
    for (let vertex = sink; vertex !== source;) {
      const edge = via[vertex] ?? 0;
      this.#spare[edge] = (this.#spare[edge] ?? 0) - 1;
      this.#spare[edge ^ 1] = (this.#spare[edge ^ 1] ?? 0) + 1;
      vertex = this.#from[edge] ?? source;
    }
    return cost;
  }
}
