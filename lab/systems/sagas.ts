/**
 * The Sagas page: a trip is booked at three services in sequence. If a step fails, the earlier steps are compensated.
 * If the node running the saga crashes, another node resumes it.
 * Source  Garcia-Molina & Salem 1987, "Sagas", sections 2 and 3 (compensating transactions).
 */
import type { Database } from "../../src/database/database.ts";
import type { AlthingNode } from "../../src/node/node.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { Ports } from "../../src/ports/ports.ts";
import type { Saga } from "../../src/saga/context.ts";
import { RETENTION_MS } from "../../src/saga/engine/engine-options.ts";
import { SagaEngine } from "../../src/saga/engine/saga-engine.ts";
import { SagaAbort } from "../../src/saga/failure.ts";
import { DatabaseJournal } from "../../src/saga/journals/database-journal.ts";
import { saga } from "../../src/saga/saga.ts";
import { Cluster, type ClusterClient, callUntilSuccess, clusterPacket } from "./cluster.ts";
import { replacesCrashed, when } from "./journal.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";

const services = ["flight", "hotel", "car"] as const;
type Service = (typeof services)[number];
type Booking = "pending" | "booked" | "cancelled" | "rejected";
/** The latency of a service call. */
const SERVICE_MS = 400;

interface Trip {
  readonly number: number;
  readonly hasCar: boolean;
}

class SagaExhibit implements Exhibit {
  readonly #cluster: Cluster;
  readonly #engines = new Map<AlthingNode, { readonly engine: SagaEngine; readonly trip: Saga<Trip, string> }>();
  /** The state of the services, which are outside the cluster and unaffected by its failures. */
  readonly #bookings: Map<Service, Booking>[] = [];
  /** The node currently running each trip, by trip number. */
  readonly #workers = new Map<number, number>();

  constructor(options: RunOptions) {
    this.#cluster = new Cluster(options, {
      tasks,
      tuning: () => ({ controller: { mergeBytes: 0 } }),
      packet: (frame) => this.packet(frame),
      prepare: (client) =>
        callUntilSuccess(client, 1, async ({ keyspace }) => await keyspace?.database.put("ready", 1)),
      request: (client, what) => this.#book(client, what === "book"),
      open: (at, ports, node) => this.#openEngine(at, ports, node),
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
      const [trip] = [...this.#workers].find(([, worker]) => worker === node) ?? [];
      if (trip === undefined) return { state: "follower", role: "", fact: "" };
      return { state: "leader", role: "runs the saga", fact: `trip ${trip}` };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    return clusterPacket(frame, {
      request: ({ type }) =>
        type === "heartbeat" || type === "watch"
          ? undefined
          : { tone: "data", label: "journal", text: "A request to the saga journal." },
      answer: () => ({ tone: "quiet", label: "", text: "A response from the saga journal." }),
    });
  }

  tables(): readonly Table[] {
    const rows = this.#bookings.map((booked, i) => ({
      head: `${i + 1}`,
      isOff: false,
      cells: services.map((service): Cell => {
        const state = booked.get(service);
        const shade = state === "booked" ? 3 : state === "rejected" ? 4 : 0;
        return {
          text: `${service} ${state ?? "–"}`,
          shade,
          isOpen: state === "pending",
          title: `The state of trip ${i + 1} at the ${service} service`,
        };
      }),
    }));
    return [
      {
        title: "Trips",
        note: "The state of the three external services. Each trip ends either fully booked or fully cancelled.",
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
        await ctx.step(service, work, { compensate: () => this.#compensate(ports, { node, number, service }) });
      }
      return "booked";
    });
    const database = at.keyspace?.database as Database;
    const engine = new SagaEngine(
      { journal: new DatabaseJournal(database), clock: ports.clock, random: ports.random },
      {
        sagas: [trip],
        maxRuns: 100,
        retentionMs: RETENTION_MS,
        onEvent: (event) => {
          if (event.type === "worker-lost")
            this.journal.emit(`Node ${node} detects a failed worker and takes over its runs.`, "ask", "saga-owner");
        },
      },
    );
    this.#engines.set(at, { engine, trip });
    void engine.open().catch(() => undefined); // it finishes opening once the cluster has a leader
    return engine;
  }

  async #call(
    ports: Ports,
    at: { readonly node: number; readonly number: number; readonly service: Service; readonly isPossible: boolean },
  ): Promise<void> {
    const { node, number, service, isPossible } = at;
    const { emit } = this.journal;
    const booked = this.#bookings[number - 1];
    this.#takeOver(node, number);
    const isRetry = booked?.get(service) === "booked";
    if (!isRetry) booked?.set(service, "pending");
    emit(
      `Node ${node} requests the ${service} of trip ${number}${isRetry ? " again. The request is idempotent, so nothing is booked twice" : ""}.`,
      "data",
    );
    await sleep(ports.clock, SERVICE_MS);
    if (!isPossible) {
      booked?.set(service, "rejected");
      emit(`No ${service} is available, so the saga for trip ${number} aborts.`, "no", "saga-undo");
      throw new SagaAbort(`no ${service} is available`);
    }
    booked?.set(service, "booked");
    emit(`The ${service} of trip ${number} is booked.`, "yes");
    if (service === services.at(-1)) this.#workers.delete(number);
  }

  #takeOver(node: number, trip: number): void {
    const previous = this.#workers.get(trip) ?? node;
    this.#workers.set(trip, node);
    if (previous === node) return;
    const text = `Node ${node} resumes trip ${trip} after the last step in the journal.`;
    this.journal.emit(text, "ask", "saga-owner", { type: "resumed", node, previous });
  }

  async #compensate(
    ports: Ports,
    { node, number, service }: { readonly node: number; readonly number: number; readonly service: Service },
  ): Promise<void> {
    const booked = this.#bookings[number - 1];
    this.#takeOver(node, number);
    if (booked?.get(service) !== "booked") return; // rejected, or already cancelled
    await sleep(ports.clock, SERVICE_MS);
    booked.set(service, "cancelled");
    this.journal.emit(`Node ${node} compensates: it cancels the ${service} of trip ${number}.`, "no", "saga-undo");
    if (service === services[0]) this.#workers.delete(number);
  }

  async #book(client: ClusterClient, hasCar: boolean): Promise<void> {
    const { emit } = this.journal;
    const number = this.#bookings.push(new Map());
    emit(`A client books trip ${number}: a flight, a hotel and a car.`, "data");
    const first = client.anyNode();
    for (let i = 0; i < client.nodes; i++) {
      const node = ((first - 1 + i) % client.nodes) + 1;
      const call = await client.call(node, async ({ node: at }) => {
        const here = this.#engines.get(at);
        return await here?.engine.start(here.trip, { number, hasCar }, { id: `trip-${number}` });
      });
      if (call.type !== "response") continue; // safe to retry: the id makes start() idempotent
      const run = call.value;
      const ended = await client.call(node, async () => await run?.result(), { timeoutMs: 600_000 });
      if (ended.type === "response") emit(`Trip ${number} is fully booked.`, "yes", undefined, { type: "stored" });
      else if (ended.type === "error" && this.#bookings[number - 1]?.get(services[0]) === "cancelled")
        emit(`Trip ${number} is aborted and fully compensated.`, "no", "saga-undo", { type: "compensated" });
      else emit(`The client lost its connection. Trip ${number} continues without it.`, "quiet", "saga-owner");
      return;
    }
    emit(`No node accepts trip ${number}.`, "no");
  }
}

// ── The tour ──

const tasks: readonly Task[] = [
  {
    text: "Press “Book a trip”. Watch its three steps.",
    isDone: when("stored"),
    lesson:
      "Each step is recorded in the journal before the next one starts. The services are independent, so no single transaction can span them.",
  },
  {
    text: "Press “Book with no car available”. Wait for the response.",
    isDone: when("compensated"),
    lesson: "The flight and the hotel were already booked, so they are compensated in reverse order.",
  },
  {
    text: "Press “Stop”. Press “Book a trip”. Press “Step” until a node requests the hotel. Crash the node that runs the saga. Press “Play”.",
    isDone: when("resumed", replacesCrashed),
    lesson:
      "Another node replays the journal and resumes after the last recorded step. The interrupted step is retried with the same idempotency key, so the service can detect the duplicate.",
  },
];

export const sagas: System = {
  id: "sagas",
  name: "Sagas",
  summary:
    "A multi-step workflow across services that share no transaction. It either completes or is compensated, even if nodes crash.",
  sizes: [3, 5],
  beginsAtMs: 5_000,
  speed: 200,
  hasNetwork: true,
  requests: [
    { what: "book", label: "Book a trip", key: "b" },
    { what: "fail", label: "Book with no car available", key: "n" },
  ],
  tasks: () => tasks,
  open: (options) => new SagaExhibit(options),
};
