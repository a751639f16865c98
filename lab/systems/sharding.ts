/**
 * The sharding page: rows are ordered by key and split into tablets with three replicas each.
 * Source  Chang et al. 2006, "Bigtable", section 5 (tablets). Each tablet is a consensus group, as in Spanner (Corbett
 *         et al. 2012, section 2).
 */
import { decodeKey, type Key } from "../../src/database/database-key.ts";
import type { KeyRange } from "../../src/keyspace/key-range.ts";
import type { TabletDescriptor } from "../../src/keyspace/tablet-descriptor.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { TabletRequest, TabletResponse } from "../../src/txn/tablet-protocol.ts";
import { Cluster, type ClusterClient, callAnyNode, callUntilSuccess, clusterPacket } from "./cluster.ts";
import { replacesCrashed, when } from "./journal.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";

const CITIES =
  "Accra Athens Baku Beirut Berlin Bogota Cairo Caracas Chennai Dakar Delhi Dhaka Dublin Durban Fukuoka Geneva Hanoi Harare Havana Helsinki Izmir Jakarta Kabul Karachi Kyoto Lagos Lahore Lima Lisbon London Luanda Lusaka Lyon Madrid Manila Miami Milan Minsk Mumbai Nagoya Nairobi Naples Osaka Oslo Panama Paris Perth Porto Prague Quito Rabat Riga Rome Samara Seoul Sofia Sydney Taipei Tehran Tokyo Toronto Tunis Turin Vienna Warsaw Xian Yangon Zagreb Zurich".split(
    " ",
  );
const GROUP_SIZE = 10;
/** The value stored for each city. */
const TEXT = "x".repeat(150);
/** The split threshold: about a dozen rows. */
const SPLIT_BYTES = 2_500;

class ShardingExhibit implements Exhibit {
  readonly #cluster: Cluster;
  /** The cities that are neither stored nor part of an open insert. */
  readonly #left = new Set(CITIES.slice(1));
  /** The cities whose insert was acknowledged. */
  readonly #stored = new Set<string>();
  #known: readonly TabletDescriptor[] = [];
  readonly #leaders = new Map<number, number>();

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tasks,
      tuning: () => ({ controller: { splitBytes: SPLIT_BYTES, replicaBytesMax: SPLIT_BYTES, mergeBytes: 0 } }),
      packet: (frame) => this.packet(frame),
      prepare: async (client) => {
        const [city = ""] = CITIES;
        await callUntilSuccess(client, 1, async ({ keyspace }) => await keyspace?.database.put(city, TEXT));
        this.#stored.add(city);
      },
      request: (client, what) => (what === "insert" ? this.#insert(client) : this.#read(client)),
      observe: (node, event) => this.#observed(node, event),
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get journal(): Cluster["journal"] {
    return this.#cluster.journal;
  }

  nodeViews(): readonly NodeView[] {
    return this.#cluster.nodeViews((node) => {
      const held = this.#known.filter(({ replicas }) => replicas.some((id) => id === node)).length;
      const led = this.#known.filter(({ tablet }) => this.#leaders.get(tablet) === node).length;
      const fact = held === 1 ? "1 tablet" : `${held} tablets`;
      return { state: led > 0 ? "leader" : "follower", role: led === 0 ? "" : `leads ${led}`, fact };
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
            ? `Node ${node} is down`
            : `Node ${node} ${leads ? "leads this tablet" : "has a replica"}`;
          return { text: leads ? `n${node} leads` : `n${node}`, shade: leads ? 1 : 0, isOpen: off.has(node), title };
        });
      const cities: Cell = {
        text: rangeText(range),
        shade: undefined,
        isOpen: false,
        title: "The key range of this tablet",
      };
      return { head: `${i + 1}`, isOff: false, cells: [...nodes, cities] };
    });
    const note =
      "A tablet holds one key range and has three replicas. It splits when it exceeds the size limit. A dashed border means that the node is down.";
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
    this.journal.emit(`Node ${node} is the new leader of tablet ${rangeText(range)}.`, "yes", "leader-starts", {
      type: "elected",
      node,
      previous: before,
    });
  }

  /** Nodes learn of changes at different times. The newest tablet map has the most tablets or the highest epochs. */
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
      this.journal.emit(
        `Tablet ${whole ?? ""} exceeds the size limit and is split into ${first ?? ""} and ${rangeText(range)}.`,
        "data",
        "split",
        { type: "split" },
      );
    }
  }

  async #insert(client: ClusterClient): Promise<void> {
    const { emit } = this.journal;
    const { random } = client;
    const cities = random.shuffle([...this.#left]).slice(0, GROUP_SIZE);
    if (cities.length === 0) return emit("All cities are already inserted.", "quiet");
    for (const city of cities) this.#left.delete(city);
    emit(`A client inserts ${cities.toSorted().join(", ")}.`, "data");
    const call = await callAnyNode(client, { isIdempotent: false }, async ({ keyspace }) => {
      await keyspace?.database.transaction((tx) => {
        for (const city of cities) tx.put(city, TEXT);
      });
    });
    for (const city of cities) (call.type === "response" ? this.#stored : this.#left).add(city);
    if (call.type !== "response")
      return emit("The client gets no response. Either all rows are stored or none is.", "no", "commit-point");
    emit(`All ${cities.length} are stored in one transaction, across all their tablets.`, "yes", "commit-point");
  }

  async #read(client: ClusterClient): Promise<void> {
    const { emit } = this.journal;
    const expected = [...this.#stored];
    const call = await callAnyNode(client, { isIdempotent: true }, async ({ keyspace }) => {
      const found: string[] = [];
      for await (const [key] of keyspace?.database.scan() ?? []) found.push(nameOf(key));
      return found;
    });
    if (call.type !== "response") return emit("The read fails: a tablet is unavailable.", "no", "majority");
    const missing = expected.filter((city) => !call.value.includes(city));
    const text = `A client reads ${call.value.length} cities in order, from ${this.#known.length} tablets.`;
    if (missing.length === 0) emit(`${text} None is missing.`, "yes", "routing", { type: "read" });
    else emit(`${text} Missing: ${missing.join(", ")}.`, "no", "routing");
  }
}

function textOf(key: Uint8Array | undefined): string {
  return key === undefined || key.length === 0 ? "" : nameOf(decodeKey(key));
}

/** All keys on this page are city names. */
const nameOf = (key: Key): string => (typeof key === "string" ? key : "");

function rangeText({ from, to }: KeyRange): string {
  const [first, last] = [textOf(from), textOf(to)];
  if (first === "" && last === "") return "[min, max)";
  if (first === "") return `[min, ${last})`;
  return last === "" ? `[${first}, max)` : `[${first}, ${last})`;
}

function requestView({ type }: TabletRequest): PacketView | undefined {
  if (type === "read" || type === "scan") return { tone: "ask", label: type, text: "A read request." };
  if (type === "resolve" || type === "heartbeat" || type === "watch") return undefined;
  return { tone: "data", label: type === "one-phase-commit" ? "write" : type, text: "A write request." };
}

function responseView({ type }: TabletResponse): PacketView | undefined {
  if (type === "done" || type === "changed") return undefined;
  return { tone: type === "no" || type === "unavailable" ? "no" : "yes", label: type, text: `Response: ${type}.` };
}

// ── The tour ──

const tasks: readonly Task[] = [
  {
    text: "Press “Insert” twice. Wait until a tablet splits.",
    isDone: when("split"),
    lesson:
      "Rows are stored in key order, so a tablet is a key range. A large tablet splits in the middle, and the halves can move to other nodes.",
  },
  {
    text: "Crash a node that leads a tablet. Wait for a new leader of that tablet.",
    isDone: when("elected", replacesCrashed),
    lesson:
      "Each tablet is a consensus group with its own leader. Only the tablets that this node led hold an election; the others are unaffected.",
  },
  {
    text: "Press “Read all” while that node is down. Is any city missing?",
    isDone: when("read", ({ off }) => off.length > 0),
    lesson:
      "Every tablet still has at least two of its three replicas. A read across tablets sees one consistent snapshot.",
  },
];

export const sharding: System = {
  id: "sharding",
  name: "Sharding",
  summary:
    "Rows are ordered by key and split into tablets, which are spread over the nodes. Each tablet has three replicas and a leader.",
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
