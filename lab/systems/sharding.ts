/**
 * The page of a sharded database: rows in the order of their keys, cut into tablets, each of them a group of three nodes.
 * Source  Chang et al. 2006, "Bigtable", section 5 (tablets); each tablet is a Raft group, as in Spanner (Corbett et al. 2012, section 2).
 */
import { decodeKey, type Key } from "../../src/database/database-key.ts";
import type { KeyRange } from "../../src/keyspace/key-range.ts";
import type { TabletDescriptor } from "../../src/keyspace/tablet-descriptor.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { TabletAnswer, TabletRequest } from "../../src/txn/tablet-protocol.ts";
import { callAnyNode, Cluster, type ClusterClient, clusterPacket, callUntilSuccess } from "./cluster.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, LogEvent, System, Table, Task } from "./system.ts";

const CITIES =
  "Accra Athens Baku Beirut Berlin Bogota Cairo Caracas Chennai Dakar Delhi Dhaka Dublin Durban Fukuoka Geneva Hanoi Harare Havana Helsinki Izmir Jakarta Kabul Karachi Kyoto Lagos Lahore Lima Lisbon London Luanda Lusaka Lyon Madrid Manila Miami Milan Minsk Mumbai Nagoya Nairobi Naples Osaka Oslo Panama Paris Perth Porto Prague Quito Rabat Riga Rome Samara Seoul Sofia Sydney Taipei Tehran Tokyo Toronto Tunis Turin Vienna Warsaw Xian Yangon Zagreb Zurich".split(
    " ",
  );
const GROUP_SIZE = 10;
/** The description of a city. */
const TEXT = "x".repeat(150);
/** Of about a dozen cities. */
const SPLIT_BYTES = 2_500;

class ShardingExhibit implements Exhibit {
  readonly #cluster: Cluster;
  readonly #left: string[] = [...CITIES];
  #known: readonly TabletDescriptor[] = [];
  readonly #leaders = new Map<number, number>();

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tuning: () => ({ controller: { splitBytes: SPLIT_BYTES, mergeBytes: 0 } }),
      packet: (frame) => this.packet(frame),
      prepare: (client) =>
        callUntilSuccess(
          client,
          1,
          async ({ keyspace }) => await keyspace?.database.put(this.#left.shift() ?? "", TEXT),
        ),
      ask: (client, what) => (what === "insert" ? this.#insert(client) : this.#read(client)),
      observe: (node, event) => this.#observed(node, event),
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get log(): readonly LogEvent[] {
    return this.#cluster.log;
  }

  nodeViews(): readonly NodeView[] {
    return this.run.nodes().map(({ node, state, instance }) => {
      const name = `n${node}`;
      if (instance === undefined || state !== "running") {
        const shown = state === "running" ? "starting" : state;
        return { node, name, state: shown, role: shown, fact: "", timer: undefined };
      }
      const held = this.#known.filter(({ replicas }) => replicas.some((id) => id === node)).length;
      const led = this.#known.filter(({ tablet }) => this.#leaders.get(tablet) === node).length;
      const fact = held === 1 ? "1 tablet" : `${held} tablets`;
      return {
        node,
        name,
        state: led > 0 ? "leader" : "follower",
        role: led === 0 ? "" : `leads ${led}`,
        fact,
        timer: undefined,
      };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    return clusterPacket(frame, { request: requestView, answer: responseView });
  }

  tables(): readonly Table[] {
    const off = new Set<number>(this.run.nodes().flatMap(({ node, state }) => (state === "off" ? [node] : [])));
    const rows = this.#known.map(({ tablet, range, replicas }, i) => {
      const nodes = replicas
        .toSorted((a, b) => a - b)
        .map((node): Cell => {
          const leads = this.#leaders.get(tablet) === node;
          const title = off.has(node)
            ? `Node ${node} is off`
            : `Node ${node} ${leads ? "leads this tablet" : "has a copy"}`;
          return { text: leads ? `n${node} leads` : `n${node}`, shade: leads ? 1 : 0, isOpen: off.has(node), title };
        });
      const cities: Cell = {
        text: rangeText(range),
        shade: undefined,
        isOpen: false,
        title: "The cities of this tablet",
      };
      return { head: `${i + 1}`, isOff: false, cells: [...nodes, cities] };
    });
    const note =
      "A tablet has the rows between two keys, on three nodes. If it gets too large, it is cut in two. A dashed border means that the node is off.";
    return [{ title: "Tablets", note, rows }, this.#cluster.logs()];
  }

  #observed(node: number, event: ObservedEvent): void {
    const at = this.run.nodes()[node - 1]?.instance?.node;
    if (at?.keyspace !== undefined) this.#compare(at.keyspace.descriptors);
    const tablet = Number(event["group"]);
    if (event.type !== "role" || event["role"] !== "leader" || tablet < 1_000) return;
    const before = this.#leaders.get(tablet);
    this.#leaders.set(tablet, node);
    const range = this.#known.find((one) => one.tablet === tablet)?.range;
    if (before === undefined || before === node || range === undefined) return;
    this.#cluster.emit(`Node ${node} leads the tablet ${rangeText(range)} now.`, "yes", "leader-starts");
  }

  /** Nodes hear of changes one after the other. The newest map has the most tablets, or the highest epochs. */
  #compare(now: readonly TabletDescriptor[]): void {
    const ageOf = (all: readonly TabletDescriptor[]): number => all.reduce((sum, { epoch }) => sum + epoch, all.length);
    if (now === this.#known || ageOf(now) <= ageOf(this.#known)) return;
    const before = this.#known;
    this.#known = now;
    for (const { tablet, range } of now) {
      if (before.length === 0 || before.some((one) => one.tablet === tablet)) continue;
      const parent = before.findLast((one) => textOf(one.range.from) <= textOf(range.from));
      const [whole, first] = [parent, now.find((one) => one.tablet === parent?.tablet)].map((one) =>
        one === undefined ? "" : rangeText(one.range),
      );
      this.#cluster.emit(
        `The tablet ${whole ?? ""} has become too large. It is cut into ${first ?? ""} and ${rangeText(range)}.`,
        "data",
        "split",
      );
    }
  }

  async #insert(client: ClusterClient): Promise<void> {
    const { emit } = this.#cluster;
    const { random } = client;
    const cities = random.shuffle(this.#left).slice(0, GROUP_SIZE);
    if (cities.length === 0) return emit("All cities are there.", "quiet");
    emit(`A client inserts ${cities.toSorted().join(", ")}.`, "data");
    const call = await callAnyNode(client, { isIdempotent: false }, async ({ keyspace }) => {
      await keyspace?.database.transaction((tx) => {
        for (const city of cities) tx.put(city, TEXT);
      });
    });
    if (call.type !== "answer")
      return emit("The client gets no answer: they are all there, or none of them.", "no", "commit-point");
    for (const city of cities) this.#left.splice(this.#left.indexOf(city), 1);
    emit(`All ${cities.length} are stored, in one transaction, whatever tablets they are in.`, "yes", "commit-point");
  }

  async #read(client: ClusterClient): Promise<void> {
    const { emit } = this.#cluster;
    const call = await callAnyNode(client, { isIdempotent: true }, async ({ keyspace }) => {
      const found: string[] = [];
      for await (const [key] of keyspace?.database.scan() ?? []) found.push(nameOf(key));
      return found;
    });
    if (call.type !== "answer") return emit("The client cannot read now.", "no", "majority");
    const whole = call.value.length === CITIES.length - this.#left.length ? "None is missing." : "";
    emit(
      `A client reads ${call.value.length} cities in order, from ${this.#known.length} tablets. ${whole}`,
      "yes",
      "routing",
    );
  }
}

function textOf(key: Uint8Array | undefined): string {
  return key === undefined || key.length === 0 ? "" : nameOf(decodeKey(key));
}

/** All keys here are names of cities. */
const nameOf = (key: Key): string => (typeof key === "string" ? key : "");

function rangeText({ from, to }: KeyRange): string {
  const [first, last] = [textOf(from), textOf(to)];
  if (first === "" && last === "") return "of all cities";
  if (first === "") return `before ${last}`;
  return last === "" ? `from ${first}` : `${first} to ${last}`;
}

function requestView({ type }: TabletRequest): PacketView | undefined {
  if (type === "read" || type === "scan") return { tone: "ask", label: type, text: "A client wants to read here." };
  if (type === "resolve" || type === "heartbeat" || type === "watch") return undefined;
  return { tone: "data", label: type === "one-phase-commit" ? "write" : type, text: "A client wants to write here." };
}

function responseView({ type }: TabletAnswer): PacketView | undefined {
  if (type === "done" || type === "changed") return undefined;
  return { tone: type === "no" || type === "unavailable" ? "no" : "yes", label: type, text: `The answer: ${type}.` };
}

// ── The tour ──

const logged = ({ log }: Exhibit, pattern: RegExp): boolean => log.some(({ text }) => pattern.test(text));

const tasks: readonly Task[] = [
  {
    text: "Press “Insert” a few times, until a tablet is cut in two.",
    isDone: (exhibit) => logged(exhibit, /is cut into/),
    lesson:
      "Rows are kept in order, so a tablet is a range of keys. A large one is cut in the middle, and the halves may go to other nodes.",
  },
  {
    text: "Switch off a node that leads a tablet.",
    isDone: (exhibit) => logged(exhibit, /^You switched off/) && logged(exhibit, /leads the tablet .* now/),
    lesson:
      "Each tablet is a group with a leader of its own. Only the tablets that this node led need another one; the others notice nothing.",
  },
  {
    text: "Press “Read all”: is any city missing?",
    isDone: (exhibit) => logged(exhibit, /None is missing/),
    lesson: "Every tablet still has two of three copies. A read over several tablets sees all of them at one moment.",
  },
];

export const sharding: System = {
  id: "sharding",
  name: "A sharded database",
  summary:
    "Rows in the order of their keys, cut into tablets that are spread over the nodes. Each tablet has three copies and a leader.",
  sizes: [4, 5, 3],
  beginsAtMs: 5_000,
  speed: 500,
  hasNetwork: true,
  requests: [
    { what: "insert", label: "Insert", key: "i" },
    { what: "read", label: "Read all", key: "r" },
  ],
  tasks: () => tasks,
  open: (options) => new ShardingExhibit(options),
};
