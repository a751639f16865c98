/**
 * Processes that execute sagas, on one journal and one clock. A process can die at any write, and at any call of a
 * service.
 */
import { Prng } from "../../base/prng.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { cronCalendar } from "../../host/cron-calendar.ts";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Processes } from "../../ports/processes.ts";
import { type Random, seededRandom } from "../../ports/random.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import {
  type BatchSizes,
  type EnginePorts,
  type EngineSettings,
  RETENTION_MS,
  type SagaEvent,
} from "../engine/engine-options.ts";
import { SagaEngine } from "../engine/saga-engine.ts";
import type { Journal } from "../journal.ts";
import { DatabaseJournal } from "../journals/database-journal.ts";
import { type Home, homeRange } from "../journals/home.ts";
import { MemoryJournal } from "../journals/memory-journal.ts";
import { PostgresJournal } from "../journals/postgres/postgres-journal.ts";
import type { AnySaga } from "../saga.ts";
import { PostgresInVirtualTime } from "./postgres-in-virtual-time.ts";

export type JournalKind = "memory" | "database" | "postgres";
const kinds: readonly JournalKind[] = ["memory", "database", "postgres"];
/** Kinds that need a PostgreSQL server are skipped if none is installed. */
export const journalKinds: readonly JournalKind[] = kinds.filter(
  (kind) => kind !== "postgres" || postgresBinDirectory !== undefined,
);

/** Nodes 1 and 2 have a tablet each. */
export const clusterWithHomes = (): MemoryCluster =>
  new MemoryCluster([1, 2, 3].map((node) => String.fromCharCode(...homeRange(node).from)));

/** Node 0 is a client. A home is occasionally lost, so that a run's entries are spread over all locations. */
function homeOf(node: number): Home | undefined {
  if (node === 0) return undefined;
  let writes = 0;
  return {
    node,
    get isPlaced() {
      return ++writes % 5 !== 0;
    },
    close: () => undefined,
  };
}

type Call = (name: keyof Journal, call: () => Promise<unknown>, args: readonly unknown[]) => Promise<unknown>;

/** Wraps a journal so that its asynchronous methods go through `around`. */
export const intercepted =
  (around: Call) =>
  (journal: Journal): Journal =>
    new Proxy(journal, {
      get: (target, name: keyof Journal) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        if (name === "listen" || name === "stopAwaiting") return member.bind(target) as unknown;
        return (...args: readonly unknown[]) =>
          around(name, () => member.apply(target, args) as Promise<unknown>, args);
      },
    });

export class SagaRig {
  readonly clock: ManualClock;
  readonly events: SagaEvent[] = [];
  /** Applies to engines created from now on. */
  services: NonNullable<EnginePorts["services"]> = {};
  /** Applies to engines created from now on. Undefined: the production sizes. */
  sizes: BatchSizes | undefined;
  /** Backs the database journal. */
  readonly cluster: MemoryCluster | undefined;
  /** Backs the PostgreSQL journal. */
  readonly postgres: PostgresInVirtualTime | undefined;
  readonly #prng: Prng;
  readonly openJournal: () => Journal;

  constructor(kind: JournalKind = "memory", seed = 1) {
    this.#prng = new Prng(seed);
    // PostgreSQL's clock is real, and the timestamps of the cluster only count.
    const onClock = (journal: Journal): Journal => Object.assign(journal, { now: async () => this.clock.wallMs() });
    if (kind === "memory") {
      const journal = new MemoryJournal();
      this.clock = new ManualClock();
      this.openJournal = () => journal;
    } else if (kind === "postgres") {
      const postgres = new PostgresInVirtualTime(seed);
      this.clock = new ManualClock();
      this.postgres = postgres;
      this.clock.outside = () => postgres.settled();
      this.openJournal = () => onClock(new PostgresJournal(postgres.newLink()));
    } else {
      const cluster = clusterWithHomes();
      this.cluster = cluster;
      let processes = seed;
      this.clock = cluster.link.clock;
      this.openJournal = () =>
        onClock(new DatabaseJournal(cluster.databaseOf(cluster.newGateway()), homeOf(processes++ % 3)));
    }
  }

  get random(): Random {
    return seededRandom(this.#prng);
  }

  /**
   * A separate simulated process that has registered these sagas. `wrap` may inject faults between it and the journal.
   */
  async engine(
    sagas: readonly AnySaga[],
    settings: Partial<EngineSettings> = {},
    wrap: (journal: Journal) => Journal = (journal) => journal,
  ): Promise<SagaEngine> {
    const engine = this.newEngine(sagas, this.clock, wrap, settings);
    await this.until(engine.open());
    return engine;
  }

  /** Like `engine`, but not opened, and with a clock that can be stalled. */
  newEngine(
    sagas: readonly AnySaga[],
    clock: Clock,
    wrap: (journal: Journal) => Journal,
    settings: Partial<EngineSettings> = {},
    processes?: Processes,
  ): SagaEngine {
    const ports = {
      journal: wrap(this.openJournal()),
      clock,
      random: this.random,
      processes,
      sizes: this.sizes,
      calendar: cronCalendar,
      services: this.services,
    };
    const onEvent = (event: SagaEvent): void => void this.events.push(event);
    return new SagaEngine(ports, { sagas, maxRuns: 1_000, retentionMs: RETENTION_MS, onEvent, ...settings });
  }

  /** Lets time pass until `work` has ended. */
  async until<T>(work: Promise<T>, boundMs = 120_000): Promise<T> {
    let isSettled = false;
    const settle = (): void => {
      isSettled = true;
    };
    work.then(settle, settle);
    for (const endMs = this.clock.monotonicMs() + boundMs; !isSettled;) {
      if (this.clock.monotonicMs() > endMs) throw new Error(`it does not end within ${boundMs} ms`);
      await this.clock.advance(5);
    }
    return await work;
  }

  /** Lets time pass until the condition holds. */
  async when(condition: () => boolean | Promise<boolean>, boundMs = 600_000): Promise<void> {
    for (const endMs = this.clock.monotonicMs() + boundMs; !(await this.until(Promise.resolve(condition())));) {
      if (this.clock.monotonicMs() > endMs) throw new Error(`the condition does not hold within ${boundMs} ms`);
      await this.clock.advance(250);
    }
  }

  /** The error that `work` fails with. */
  async failureOf(work: Promise<unknown>): Promise<unknown> {
    return await this.until(
      work.then(
        (value) => new Error(`it did not fail: ${JSON.stringify(value)}`),
        (error: unknown) => error,
      ),
    );
  }
}

/** An idempotency key without its random part: `RUN/STEP`. */
export const withoutInstance = (key: string): string => key.replace(/\/[0-9a-f]{24}\//, "/");
