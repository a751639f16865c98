/**
 * Tablets with real groups under random faults: nodes crash, are suspended or cut off, and have slow disks. Clients
 * read, commit, and prepare in two tablets, and some stop in the middle.
 *
 * Checked at the end:
 *
 * - What was read at a timestamp is still there: no write was placed below a read, whichever leader served it
 *   (tablet-leader/no-write-below-read, tablet-leader/read-waits).
 * - A write that was reported as committed is there, at its timestamp, and one that was rejected is not
 *   (tablet-leader/one-response).
 * - A transaction over two tablets is in both or in none, also if its gateway stopped (recovery/all-prepared,
 *   recovery/decide-first).
 * - There are no intents.
 */
import { expect } from "vitest";
import { assert } from "../../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../../src/base/timestamp.ts";
import { type ConsensusEngine, consensusEngines } from "../../../src/config/node-config.ts";
import type { FaultKind } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { valueOf } from "../../../src/txn/tablet/stored-value.ts";
import type { Decision, TabletRequest, TabletResponse, TabletWork } from "../../../src/txn/tablet-protocol.ts";
import { TabletCluster, type TabletClusterNode } from "../../../src/txn/testing/tablet-cluster.ts";
import { transactionId } from "../../../src/txn/transaction-id.ts";
import { testSeeds } from "../lib/seeds.ts";
import { runSeeded } from "../lib/stalls.ts";

type Client = SimClient<TabletClusterNode>;

const FAULTS: readonly FaultKind[] = [
  ...(["crash", "pause", "partition", "clog", "reset", "clock-jump", "slow-disk", "stalled-disk"] as const),
];
const KEYS = "abcdefghnopqrstu".split("");
/** Longer than most suspensions: requests to a suspended leader are carried out when it wakes up. */
const TIMEOUT_MS = 8_000;
const SPLITS = ["m"] as const;
const CLIENTS = 12;

/** What the client learned about its write. */
type Outcome = "committed" | "not committed" | "unknown";

interface Write {
  readonly at: Timestamp;
  readonly value: string;
  readonly keys: readonly string[];
  readonly outcome: Outcome;
}

interface Read {
  readonly at: Timestamp;
  readonly key: string;
  readonly value: string | undefined;
}

class Run {
  readonly cluster: TabletCluster;
  readonly writes: Write[] = [];
  readonly reads: Read[] = [];
  #values = 0;

  constructor(consensus: ConsensusEngine) {
    this.cluster = new TabletCluster({ consensus, splits: SPLITS });
  }

  async client(c: Client): Promise<void> {
    while (!c.stopping) {
      await c.sleep(c.random.below(30));
      const dice = c.random.unit();
      if (dice < 0.5) await this.#read(c, c.random.pick(KEYS));
      else if (dice < 0.8) await this.#commit(c, c.random.pick(KEYS));
      else await this.#commitBoth(c, c.random.pick(KEYS.slice(0, 8)), c.random.pick(KEYS.slice(8)));
    }
    if (c.number !== 1) return;
    for (const key of KEYS) while (!(await this.#read(c, key))) await c.sleep(100);
  }

  /** The client's gateway runs on a random node, and sends the request from there. */
  async #ask(c: Client, key: string, request: () => TabletRequest): Promise<TabletResponse> {
    const call = await c.call(c.anyNode(), (node) => node.call(key, request(), 1_500));
    if (call.type === "response") return call.value;
    return call.type === "rejected" ? { type: "unavailable", why: "no such node now" } : { type: "unknown" };
  }

  async #read(c: Client, key: string): Promise<boolean> {
    let at = TIMESTAMP_ZERO;
    const response = await this.#ask(c, key, () => {
      at = this.cluster.nextTimestamp();
      return { type: "read", at, keys: [utf8(key)], transaction: undefined };
    });
    if (response.type !== "values") return false;
    const [found] = response.values;
    this.reads.push({ at, key, value: found === undefined ? undefined : fromUtf8(found.value) });
    c.progress();
    return true;
  }

  async #commit(c: Client, key: string): Promise<void> {
    const { transaction, at, value } = this.#begin(c);
    if (c.random.chance(0.4)) {
      // The write has its timestamp long before it reaches the tablet. In between the key is read, from a leader that
      // may be gone afterwards.
      await this.#read(c, key);
      await c.sleep(c.random.below(2_000));
    }
    const request = { type: "one-phase-commit", transaction, at, work: writing(key, value) } as const;
    const response = await this.#ask(c, key, () => request);
    const outcome = response.type === "yes" ? "committed" : response.type === "unknown" ? "unknown" : "not committed";
    this.writes.push({ at, value, keys: [key], outcome });
  }

  /** The plain form: both tablets prepare, and the first one decides. One in three gateways stops in the middle. */
  async #commitBoth(c: Client, first: string, second: string): Promise<void> {
    const { transaction, at, value } = this.#begin(c);
    const keys = [first, second];
    const diesAfter = c.random.chance(0.33) ? c.random.below(4) : 4;
    const write = (outcome: Outcome): void => void this.writes.push({ at, value, keys, outcome });
    const anchor = utf8(first);
    const responses: TabletResponse[] = [];
    for (const key of keys) {
      if (responses.length === diesAfter) return write("unknown");
      const prepare = { type: "prepare", transaction, attempt: 1, at, anchor, work: writing(key, value) } as const;
      responses.push(await this.#ask(c, key, () => prepare));
    }
    const isReady = responses.every(({ type }) => type === "yes");
    const decision: Decision = isReady ? { type: "committed", attempt: 1, at } : { type: "aborted" };
    if (diesAfter === 2) return write("unknown");
    const decide = { type: "decide", transaction, anchor, decision, ifAttempt: undefined } as const;
    const outcome = await this.#ask(c, first, () => decide);
    if (outcome.type !== "decided") return write("unknown");
    write(outcome.decision.type === "committed" ? "committed" : "not committed");
    if (diesAfter === 3) return;
    for (const key of keys) {
      const resolve = { type: "resolve", transaction, decision: outcome.decision, keys: [utf8(key)] } as const;
      await this.#ask(c, key, () => resolve);
    }
  }

  #begin(c: Client): Pick<Write, "at" | "value"> & { readonly transaction: ReturnType<typeof transactionId> } {
    const counter = ++this.#values;
    const transaction = transactionId({ start: this.cluster.nextTimestamp(), process: c.number, counter });
    return { transaction, at: this.cluster.nextTimestamp(), value: `v${counter}` };
  }

  check(): void {
    const leaders = [1_000, 1_001].map((tablet) => {
      const found = [...this.cluster.nodes.values()].flatMap(({ tablets }) => [...tablets.values()]);
      const leader = found.find((replica) => replica.tablet === tablet && replica.group.isReadyLeader);
      assert(leader !== undefined, "each tablet has a leader", { tablet });
      expect(leader.server.status()).toMatchObject({ intents: 0, inFlight: 0, waiting: 0 });
      return leader;
    });
    const standing = (key: string, at: Timestamp): string | undefined => {
      const { state } = (key < "m" ? leaders[0] : leaders[1])?.machine ?? {};
      const stored = state?.get(utf8(key), at)?.value;
      return stored === undefined ? undefined : fromUtf8(valueOf(stored));
    };
    for (const { at, key, value } of this.reads) {
      assert(standing(key, at) === value, "what was read stands", { key, at, read: value, stands: standing(key, at) });
    }
    for (const write of this.writes) {
      const there = write.keys.filter((key) => standing(key, write.at) === write.value).length;
      assert(there === 0 || there === write.keys.length, "all of a transaction or nothing", write);
      if (write.outcome !== "unknown")
        assert(there > 0 === (write.outcome === "committed"), "what the client learned is true", write);
    }
  }
}

function writing(key: string, value: string): TabletWork {
  const writes = [{ key: utf8(key), value: utf8(value), strength: "update" as const }];
  return { writes, locks: [], absent: [], reads: [], snapshot: TIMESTAMP_ZERO };
}

async function run(consensus: ConsensusEngine, seed: number): Promise<{ reads: number; committed: number }> {
  const run = new Run(consensus);
  await runSeeded(
    run.cluster.scenario(seed, {
      durationMs: 12_000,
      clients: CLIENTS,
      client: (c) => run.client(c),
      clientOptions: { timeoutMs: TIMEOUT_MS },
      faults: { kinds: FAULTS, meanGapMs: 900, electionMs: 1_000 },
      check: () => run.check(),
    }),
  );
  return { reads: run.reads.length, committed: run.writes.filter(({ outcome }) => outcome === "committed").length };
}

for (const engine of consensusEngines) {
  testSeeds(
    `tablets on ${engine} keep all promises under faults`,
    { usual: [2, 5, 6] },
    (seed) => run(engine, seed),
    (runs) => {
      for (const { reads, committed } of runs) {
        expect(reads).toBeGreaterThan(50);
        expect(committed).toBeGreaterThan(10);
      }
    },
  );
}
