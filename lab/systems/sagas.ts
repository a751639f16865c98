/**
 * The page of sagas: a trip is booked at three services, one step after the other. If a step cannot be done, the earlier ones are undone; if
 * the node that runs the saga dies, another one goes on.
 * Source  Garcia-Molina & Salem 1987, "Sagas", sections 2 and 3 (compensating transactions).
 */
import type { Database } from "../../src/database/database.ts";
import type { AlthingNode } from "../../src/node/node.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { Ports } from "../../src/ports/ports.ts";
import type { Saga } from "../../src/saga/context.ts";
import { KEEP_MS } from "../../src/saga/engine/engine-options.ts";
import { SagaEngine } from "../../src/saga/engine/saga-engine.ts";
import { SagaAbort } from "../../src/saga/failure.ts";
import { DatabaseJournal } from "../../src/saga/journals/database-journal.ts";
import { saga } from "../../src/saga/saga.ts";
import { Cluster, type ClusterClient, callUntilSuccess, clusterPacket } from "./cluster.ts";
import type { Cell, Exhibit, LogEvent, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";

const services = ["flight", "hotel", "car"] as const;
type Service = (typeof services)[number];
type Booking = "asked" | "booked" | "cancelled" | "refused";
/** How long a service takes. */
const SERVICE_MS = 400;

interface Trip {
  readonly number: number;
  readonly hasCar: boolean;
}

class SagaExhibit implements Exhibit {
  readonly #cluster: Cluster;
  readonly #engines = new Map<AlthingNode, { readonly engine: SagaEngine; readonly trip: Saga<Trip, string> }>();
  /** What the services know. They are outside of the cluster, and survive its nodes. */
  readonly #bookings: Map<Service, Booking>[] = [];
  /** The nodes that have worked on a trip, the last one last. */
  readonly #workers = new Map<number, number>();

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tuning: () => ({ controller: { mergeBytes: 0 } }),
      packet: (frame) => this.packet(frame),
      prepare: (client) =>
        callUntilSuccess(client, 1, async ({ keyspace }) => await keyspace?.database.put("ready", 1)),
      ask: (client, what) => this.#book(client, what === "book"),
      open: (at, ports, node) => this.#openEngine(at, ports, node),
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
      const trips = [...this.#workers].filter(([, worker]) => worker === node).map(([trip]) => `trip ${trip}`);
      const isBusy = trips.length > 0;
      return {
        node,
        name,
        state: isBusy ? "leader" : "follower",
        role: isBusy ? "runs the saga" : "",
        fact: trips[0] ?? "",
        timer: undefined,
      };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    return clusterPacket(frame, {
      request: ({ type }) =>
        type === "heartbeat" || type === "watch"
          ? undefined
          : { tone: "data", label: "journal", text: "The journal of the sagas." },
      answer: () => ({ tone: "quiet", label: "", text: "An answer of the journal." }),
    });
  }

  tables(): readonly Table[] {
    const rows = this.#bookings.map((booked, i) => ({
      head: `${i + 1}`,
      isOff: false,
      cells: services.map((service): Cell => {
        const state = booked.get(service);
        const shade = state === "booked" ? 3 : state === "refused" ? 4 : 0;
        return {
          text: `${service} ${state ?? "–"}`,
          shade,
          isOpen: state === "asked",
          title: `What the ${service} service knows of trip ${i + 1}`,
        };
      }),
    }));
    return [
      {
        title: "Trips",
        note: "What the three services know. They are not part of the cluster. In the end a trip is booked as a whole, or nothing of it is left.",
        rows,
      },
      this.#cluster.logs(),
    ];
  }

  async #openEngine(at: AlthingNode, ports: Ports, node: number): Promise<SagaEngine> {
    const trip = saga<Trip, string>("trip", async (ctx, { number, hasCar }) => {
      for (const service of services) {
        const work = (): Promise<void> =>
          this.#call(ports, { node, number, service, isPossible: hasCar || service !== "car" });
        await ctx.step(service, work, { compensate: () => this.#undo(ports, { node, number, service }) });
      }
      return "booked";
    });
    const database = at.keyspace?.database as Database;
    const engine = new SagaEngine(
      { journal: new DatabaseJournal(database), clock: ports.clock, random: ports.random },
      {
        sagas: [trip],
        maxRuns: 100,
        retentionMs: KEEP_MS,
        onEvent: (event) => {
          if (event.type === "worker-lost")
            this.#cluster.emit(
              `Node ${node} notices that another one is silent, and takes over its sagas.`,
              "ask",
              "saga-owner",
            );
        },
      },
    );
    this.#engines.set(at, { engine, trip });
    void engine.open().catch(() => undefined); // it goes on when the cluster has a leader
    return engine;
  }

  async #call(
    ports: Ports,
    at: { readonly node: number; readonly number: number; readonly service: Service; readonly isPossible: boolean },
  ): Promise<void> {
    const { node, number, service, isPossible } = at;
    const { emit } = this.#cluster;
    const booked = this.#bookings[number - 1];
    if (this.#workers.get(number) !== node && this.#workers.has(number)) {
      emit(`Node ${node} goes on with trip ${number}, after the last step in the journal.`, "ask", "saga-owner");
    }
    this.#workers.set(number, node);
    const isRepeated = booked?.get(service) === "booked";
    if (!isRepeated) booked?.set(service, "asked");
    emit(
      `Node ${node} asks for the ${service} of trip ${number}${isRepeated ? " again. The service knows the request, and does nothing twice" : ""}.`,
      "data",
    );
    await sleep(ports.clock, SERVICE_MS);
    if (!isPossible) {
      booked?.set(service, "refused");
      emit(`There is no ${service} left. Trip ${number} cannot be booked as a whole.`, "no", "saga-undo");
      throw new SagaAbort(`there is no ${service} left`);
    }
    booked?.set(service, "booked");
    emit(`The ${service} of trip ${number} is booked.`, "yes");
    if (service === services.at(-1)) this.#workers.delete(number);
  }

  async #undo(
    ports: Ports,
    { node, number, service }: { readonly node: number; readonly number: number; readonly service: Service },
  ): Promise<void> {
    const booked = this.#bookings[number - 1];
    this.#workers.set(number, node);
    if (booked?.get(service) !== "booked") return; // it was refused, or is cancelled
    await sleep(ports.clock, SERVICE_MS);
    booked.set(service, "cancelled");
    this.#cluster.emit(`Node ${node} cancels the ${service} of trip ${number}.`, "no", "saga-undo");
    if (service === services[0]) this.#workers.delete(number);
  }

  async #book(client: ClusterClient, hasCar: boolean): Promise<void> {
    const { emit } = this.#cluster;
    const number = this.#bookings.push(new Map());
    emit(`A client books trip ${number}: a flight, a hotel and a car.`, "data");
    const first = client.anyNode();
    for (let i = 0; i < client.nodes; i++) {
      const node = ((first - 1 + i) % client.nodes) + 1;
      const call = await client.call(node, async ({ node: at }) => {
        const here = this.#engines.get(at);
        return await here?.engine.start(here.trip, { number, hasCar }, { id: `trip-${number}` });
      });
      if (call.type !== "answer") continue; // to start a run again under its id starts none
      const run = call.value;
      const ended = await client.call(node, async () => await run?.result(), { timeoutMs: 600_000 });
      if (ended.type === "answer") emit(`Trip ${number} is booked, all of it.`, "yes");
      else if (ended.type === "error") emit(`Trip ${number} is off, and nothing of it is left.`, "no", "saga-undo");
      else emit(`The client no longer hears of trip ${number}. The trip goes on without it.`, "quiet", "saga-owner");
      return;
    }
    emit(`Nobody takes trip ${number}.`, "no");
  }
}

// ── The tour ──

const logged = ({ log }: Exhibit, pattern: RegExp): boolean => log.some(({ text }) => pattern.test(text));

const tasks: readonly Task[] = [
  {
    text: "Press “Book a trip”, and watch its three steps.",
    isDone: (exhibit) => logged(exhibit, /is booked, all of it/),
    lesson:
      "Each step is in the journal before the next one begins. The services belong to others, so no transaction can hold them together.",
  },
  {
    text: "Press “Book, but no car is left”.",
    isDone: (exhibit) => logged(exhibit, /nothing of it is left/),
    lesson: "The hotel and the flight were booked already, so they are cancelled, the last one first.",
  },
  {
    text: "Book again, and switch off the node that runs the trip before it is complete.",
    isDone: (exhibit) => logged(exhibit, /goes on with trip/),
    lesson:
      "Another node reads the journal and goes on after the last step in it. What was under way is asked for again, with the same key, so a service can see that it is the same request.",
  },
];

export const sagas: System = {
  id: "sagas",
  name: "Sagas",
  summary:
    "A process of several steps at services that share no transaction. It is done as a whole, or undone, whoever dies.",
  sizes: [3, 5],
  beginsAtMs: 5_000,
  speed: 200,
  hasNetwork: true,
  requests: [
    { what: "book", label: "Book a trip", key: "b" },
    { what: "fail", label: "Book, but no car is left", key: "n" },
  ],
  tasks: () => tasks,
  open: (options) => new SagaExhibit(options),
};
