/** A user's own state machine in a simulated cluster. A complete example: examples/lock-service. */
// @slow
import { describe, expect, it } from "vitest";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { type GroupSimNode, replicatedGroup, type SimulationPlan, type StateMachine, simulate } from "../sim.ts";

/** Adds numbers. With `forgetsInSnapshots` its state is zero after a restore from a snapshot. */
class Sum implements StateMachine<number, undefined, number> {
  #total = 0;
  readonly #forgets: boolean;
  readonly results = {
    encode: (total: number) => new ByteWriter().varint(total).finish(),
    decode: (bytes: Uint8Array) => new ByteReader(bytes).varint(),
  };

  constructor(forgets: boolean) {
    this.#forgets = forgets;
  }

  apply(command: Uint8Array): number {
    this.#total += command.length;
    return this.#total;
  }

  query(): number {
    return this.#total;
  }

  snapshot() {
    const bytes = this.results.encode(this.#total);
    return {
      async *chunks() {
        yield bytes;
      },
      close: () => undefined,
    };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) this.#total = this.#forgets ? 0 : this.results.decode(chunk);
  }
}

type Node = GroupSimNode<number, undefined, number>;

function sums(forgets: boolean, more: Partial<SimulationPlan<Node>> = {}): SimulationPlan<Node> {
  let last = 0;
  return {
    ...replicatedGroup({ machine: () => new Sum(forgets), limits: { logRetentionBytes: 256, dirtyBytesMax: 512 } }),
    durationMs: 2_500,
    clients: 2,
    client: async (client) => {
      while (!client.stopping) {
        await client.sleep(client.random.below(20));
        const done = await client.call(client.anyNode(), ({ group }) => group.propose(new Uint8Array(3)));
        if (done.type !== "response" || done.value.type !== "committed") continue;
        last = Math.max(last, done.value.result);
        client.progress();
      }
    },
    check: ({ nodes }) => {
      const totals = nodes.map(({ group }) => group.query(undefined));
      if (Math.max(...totals) < last)
        throw new Error(`lost: ${last} was acknowledged, and the replicas have ${totals.join()}`);
      // When the faults have ended, replicas differ by a few entries at most, but clients continue for a moment.
      const behind = totals.find((total) => total < last - 3 * 50);
      if (behind !== undefined) throw new Error(`a replica lost its state: ${behind} of ${last}`);
    },
    ...more,
  };
}

describe("replicatedGroup()", () => {
  it("runs a machine on production nodes with faults, and gives the same run again", async () => {
    const totals: number[] = [];
    for (const seed of [1, 2]) {
      const { trace } = await simulate(() => sums(false), { seed, twice: seed === 1 });
      totals.push(trace.counts.get("checkpoint") ?? 0);
    }
    expect(Math.min(...totals)).toBeGreaterThan(0);
  });

  it("finds a machine whose restore forgets", async () => {
    const wipe = { type: "wipe", atMs: 1_000, node: 2, downMs: 300 } as const;
    await simulate(() => sums(false, { faults: [wipe] }), { seed: 1 });
    await expect(simulate(() => sums(true, { faults: [wipe] }), { seed: 1, shrink: false })).rejects.toThrow(
      /lost its state|^.*lost: /,
    );
  });

  it("reports an exception of the machine", async () => {
    const apply = (): never => {
      throw new Error("boom");
    };
    const plan = replicatedGroup({ machine: () => Object.assign(new Sum(false), { apply }) });
    const run = simulate(() => sums(false, { ...plan, faults: "none" }), { seed: 1, shrink: false });
    await expect(run).rejects.toThrow(/Cannot apply log entry \d+: boom/);
  });

  it("describes the messages between nodes, without heartbeats", async () => {
    const { trace } = await simulate(
      () => sums(false, { traceMessages: true, faults: "none", maxTraceEntries: 100_000 }),
      {
        seed: 1,
      },
    );
    const said = trace.entries().flatMap(({ event }) => (event.type === "message" ? [String(event["what"])] : []));
    for (const what of [
      /^handshake$/,
      /^vote request, term 1/,
      /^vote: yes/,
      /^append \d/,
      /^stored up to \d/,
      /^commands, /,
    ]) {
      expect(
        said.some((words) => what.test(words)),
        String(what),
      ).toBe(true);
    }
    expect(said.some((words) => words.includes("heartbeat"))).toBe(false);
  });
});
