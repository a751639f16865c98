/**
 * The consistent hashing page. The same keys are placed by the ring of `althing/ring` and by modulo hashing, while
 * nodes join and leave. A key's color is its owner before the last change.
 * Source  Karger et al. 1997, "Consistent hashing and random trees".
 */
import { Ring } from "../../src/ring/hash-ring.ts";
import { hashKey } from "../../src/ring/key-hash.ts";
import type { SimNode } from "../../src/sim/sim-cluster.ts";
import { type SimCommand, SteeredRun } from "../../src/sim/steered-run.ts";
import { Journal, when } from "./journal.ts";
import type { Cell, Exhibit, NodeView, RunOptions, System, Table, Task } from "./system.ts";

const keys: readonly number[] = Array.from({ length: 48 }, (_, i) => i + 1);

/** The diagram has room for this many, and each has a digit key. */
const NODES_MAX = 9;

/** The owner of each key, in the order of `keys`. 0: there is no node. */
type Owners = readonly number[];

const placements = {
  ring(nodes: readonly number[], seed: number): Owners {
    if (nodes.length === 0) return keys.map(() => 0);
    const ring = new Ring({ nodes: nodes.map((node) => ({ id: `${node}` })), seed });
    return keys.map((key) => Number(ring.get(`key ${key}`)));
  },
  remainder(nodes: readonly number[], seed: number): Owners {
    return keys.map((key) => nodes[hashKey(`key ${key}`, seed) % nodes.length] ?? 0);
  },
} as const;
type Method = keyof typeof placements;
const methods: readonly Method[] = ["ring", "remainder"];

interface Placed {
  readonly before: Owners;
  readonly now: Owners;
}

class HashingExhibit implements Exhibit {
  readonly run: SteeredRun<SimNode>;
  readonly journal: Journal;
  readonly #seed: number;
  readonly #placed = new Map<Method, Placed>();
  /** The nodes on the ring. */
  #nodes: readonly number[];
  /** The number of nodes that are shown. The run has further machines, which the user can add. */
  #count: number;

  constructor({ seed, size, commands, host }: RunOptions) {
    this.journal = new Journal(tasks, () => this.run);
    this.#seed = seed;
    this.#count = size;
    this.#nodes = Array.from({ length: size }, (_, i) => i + 1);
    for (const method of methods) {
      const now = placements[method](this.#nodes, seed);
      this.#placed.set(method, { before: now, now });
    }
    this.run = new SteeredRun<SimNode>(
      {
        nodes: NODES_MAX,
        factory: { start: () => Promise.resolve({ close: () => Promise.resolve() }) },
        request: async () => this.#add(),
        observe: (_, event) => {
          if (event.type === "command" && event["done"] === true) this.#onCommand(event["command"] as SimCommand);
        },
      },
      { seed, host, commands },
    );
  }

  nodeViews(): readonly NodeView[] {
    const held = this.#placed.get("ring")?.now ?? [];
    return this.#shown().map((node) => {
      const isIn = this.#nodes.includes(node);
      const count = held.filter((owner) => owner === node).length;
      const fact = isIn ? `${count} keys` : "";
      return {
        node,
        name: `n${node}`,
        state: isIn ? "follower" : "off",
        role: isIn ? "" : "removed",
        fact,
        timer: undefined,
      };
    });
  }

  packet(): undefined {
    return undefined;
  }

  tables(): readonly Table[] {
    return [
      this.#table(
        "ring",
        "Hash ring",
        "Each node owns many points (virtual nodes) on a ring, and a key belongs to the next point. Removing a node removes only its points.",
      ),
      this.#table(
        "remainder",
        "Modulo hashing",
        "The owner is hash(key) mod node count. Changing the count moves almost every key. Dashed keys have moved.",
      ),
    ];
  }

  #table(method: Method, title: string, note: string): Table {
    const { before, now } = this.#placed.get(method) ?? { before: [], now: [] };
    const rows = this.#shown().map((node) => {
      const cells = keys.flatMap((key, i): readonly Cell[] => {
        if (now[i] !== node) return [];
        const from = before[i] ?? 0;
        const title =
          from === node
            ? `Key ${key} did not move`
            : `Key ${key} moved from ${from === 0 ? "no node" : `node ${from}`}`;
        return [{ text: `${key}`, shade: from, isOpen: from !== node, title }];
      });
      return { head: `n${node}`, isOff: !this.#nodes.includes(node), cells };
    });
    const moved = before === now ? "" : `: ${movedOf({ before, now })} of ${keys.length} keys moved`;
    return { title: title + moved, note, rows };
  }

  #shown(): readonly number[] {
    return Array.from({ length: this.#count }, (_, i) => i + 1);
  }

  #add(): void {
    if (this.#count === NODES_MAX) this.journal.emit(`This page has room for ${NODES_MAX} nodes.`, "quiet");
    else this.#change("added", ++this.#count);
  }

  #onCommand(command: SimCommand): void {
    if (command.type === "stop" || command.type === "start") this.#change(command.type, command.node);
  }

  #change(type: "added" | "start" | "stop", node: number): void {
    const machines = this.run.nodes();
    const nodes = this.#shown().filter((one) => machines[one - 1]?.state !== "off");
    const had = this.#nodes.length;
    if (nodes.length === had) return; // an edited permalink has switched a machine that is not added yet
    this.#nodes = nodes;
    for (const method of methods) {
      const { now } = this.#placed.get(method) ?? { now: [] };
      this.#placed.set(method, { before: now, now: placements[method](nodes, this.#seed) });
    }
    const { emit } = this.journal;
    if (nodes.length === 0) return emit(`Node ${node} leaves. No node is left to own the keys.`, "no", "ring");
    if (had === 0) return emit(`Node ${node} joins the empty ring, and takes all ${keys.length} keys.`, "yes", "ring");
    const [onRing = 0, byRemainder = 0] = methods.map((method) => movedOf(this.#placed.get(method)));
    const what =
      type === "stop"
        ? `Node ${node} leaves, and its ${onRing} keys go to the others`
        : `Node ${node} joins, and takes ${onRing} keys from the others`;
    const text = `${what}. No other key moves. With modulo hashing, ${byRemainder} of ${keys.length} would move.`;
    emit(text, type === "stop" ? "no" : "yes", "ring", { type, node });
  }
}

function movedOf({ before, now }: Placed = { before: [], now: [] }): number {
  return now.filter((owner, i) => owner !== before[i]).length;
}

const tasks: readonly Task[] = [
  {
    text: "Press “Add a node”. Which keys move?",
    isDone: when("added"),
    lesson:
      "The new node takes its share from the others, and no key moves between them. Modulo hashing moves most keys.",
  },
  {
    text: "Crash a node. Where do its keys go?",
    isDone: when("stop"),
    lesson: "Only the keys of that node move, and they are spread over the others.",
  },
  {
    text: "Restart all crashed nodes.",
    isDone: when("start", ({ off }) => off.length === 0),
    lesson:
      "Every key is back where it was with these nodes, because placement depends only on the current set of nodes.",
  },
];

export const hashing: System = {
  id: "hashing",
  name: "Consistent hashing",
  summary: "Keys are assigned to nodes by hash. When a node joins or leaves, only a minimal share of the keys moves.",
  sizes: [5, 4, 6, 8],
  nodesMax: NODES_MAX,
  beginsAtMs: 1,
  speed: 100,
  hasNetwork: false,
  requests: [{ what: "add", label: "Add a node", key: "a" }],
  tasks: () => tasks,
  open: (options) => new HashingExhibit(options),
};
