/**
 * What clients receive from a node that cannot reach a majority, on each consensus engine.
 *
 * - When the majority is gone for longer than an election, every call ends immediately and names the missing nodes
 *   (majority/grace-period). Reads of the node's own state continue.
 * - A write that was under way ends then too. It may still happen, and its error says so.
 * - When it is gone for a moment, no call fails.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { AlthingError } from "../../src/base/errors.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import { consensusEngines } from "../../src/config/node-config.ts";
import { EtcdError } from "../../src/coordination/etcd-error.ts";
import { MoveLeaderRequest, PutRequest, RangeRequest } from "../../src/coordination/messages.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import type { CallResult, SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";

type Client = SimClient<KvSimNode>;

const key = utf8("k");
const put = ({ node }: KvSimNode): Promise<unknown> => node.coordination.kv.put(PutRequest.make({ key }));
const read = ({ node }: KvSimNode): Promise<unknown> => node.coordination.kv.range(RangeRequest.make({ key }));
const readOwn = ({ node }: KvSimNode): Promise<unknown> =>
  node.coordination.kv.range(RangeRequest.make({ key, serializable: true }));
const timestamp = ({ node }: KvSimNode): Promise<unknown> => node.coordination.timestamps.next();

const database = async ({ node }: KvSimNode): Promise<unknown> => {
  assert(node.keyspace !== undefined, "a node with state has a database");
  return await node.keyspace.database.put("k", 1);
};

const LOST_MS = 8_000;
const GONE_MS = 10_000;
/** Noticing silent connections takes a second, an election another one. */
const KNOWN_MS = 3_000;
/** A round of housekeeping, and the way to the node and back. */
const AT_ONCE_MS = 200;

/** Nodes 2 and 3 are away, as seen from node 1. */
const absences: Readonly<Record<string, (atMs: number, forMs: number) => readonly Fault[]>> = {
  crashed: (atMs, downMs) => [2, 3].map((node) => ({ type: "crash", atMs, node, mode: "process", downMs })),
  "cut off": (atMs, forMs) => [
    {
      type: "partition",
      atMs,
      shape: "halves",
      cuts: [1, 1, 2, 3].map((from, i) => [from, [2, 3, 1, 1][i] ?? 0] as const),
      forMs,
    },
  ],
};

async function timed(client: Client, call: typeof put): Promise<{ result: CallResult<unknown>; tookMs: number }> {
  const sinceMs = client.nowMs;
  const result = await client.call(1, call, { timeoutMs: 20_000 });
  return { result, tookMs: client.nowMs - sinceMs };
}

function causeOf(result: CallResult<unknown>): string {
  assert(result.type === "error" && result.error instanceof Error, "the call fails", { result });
  const { error } = result;
  const cause = error instanceof EtcdError ? error.cause : error;
  return cause instanceof AlthingError ? cause.message : String(error);
}

describe.each(consensusEngines)("a node without a majority on %s", (consensus) => {
  const run = async (faults: readonly Fault[], client: (client: Client) => Promise<void>, durationMs: number) => {
    const { scenario } = kvRun({ seed: 5, nodes: 3, durationMs, staleReads: false, consensus, faults });
    await runSimulation<KvSimNode>({ ...scenario, clients: 1, client });
  };

  test.each(Object.keys(absences))("fails immediately and names the missing nodes, when they are %s", async (how) => {
    let refused = 0;
    const client = async (one: Client): Promise<void> => {
      while ((await timed(one, database)).result.type !== "response"); // creates the first tablet
      await one.sleep(LOST_MS + KNOWN_MS - one.nowMs);
      while (one.nowMs < LOST_MS + GONE_MS - 1_000) {
        for (const call of [put, read, timestamp, database]) {
          const { result, tookMs } = await timed(one, call);
          expect(causeOf(result)).toMatch(
            /^Cannot .*: no majority: nodes 2 and 3 are unreachable; nothing was changed$/,
          );
          assert(tookMs < AT_ONCE_MS, "known unavailability is told at once", { tookMs });
          refused++;
        }
        assert((await timed(one, readOwn)).result.type === "response", "its own state can be read");
        await one.sleep(100);
      }
      while (!one.stopping) if ((await timed(one, put)).result.type === "response") one.progress();
    };
    await run(absences[how]?.(LOST_MS, GONE_MS) ?? [], client, LOST_MS + GONE_MS + 6_000);
    expect(refused).toBeGreaterThan(20);
  });

  test.each(Object.keys(absences))(
    "tells writes under way that they may still happen, when the others are %s",
    async (how) => {
      let tried = 0;
      const ownKey = (): Uint8Array => utf8(`under way ${tried}`);
      const write = ({ node }: KvSimNode): Promise<unknown> =>
        node.coordination.kv.put(PutRequest.make({ key: ownKey() }));
      let versions: readonly number[] = [];
      const client = async (own: Client): Promise<void> => {
        const lostAtMs = own.nowMs + LOST_MS; // the times of faults count from the start of the clients
        const lead = ({ node }: KvSimNode): Promise<unknown> =>
          node.coordination.maintenance.moveLeader(MoveLeaderRequest.make({ targetId: 1n }));
        while ((await timed(own, database)).result.type !== "response"); // creates the first tablet
        while (own.nowMs < LOST_MS - 500) for (const node of [2, 3]) await own.call(node, lead); // only the leader acts on it
        const untilLost = async (call: typeof put): ReturnType<typeof timed> => {
          for (;;) {
            if (call === write) tried++;
            const last = await timed(own, call);
            if (last.result.type !== "response") return last;
            await own.sleep(50);
          }
        };
        const [{ result, tookMs }, transaction] = await Promise.all([untilLost(write), untilLost(database)]);
        // The transaction may have begun well before the loss, if the network has dropped one of its messages.
        assert(own.nowMs - lostAtMs < KNOWN_MS, "transactions end too", transaction);
        expect(causeOf(result)).toBe(
          // the leader has it in its log
          "Cannot determine whether the write happened: no majority: nodes 2 and 3 are unreachable; read the data to find out",
        );
        assert(tookMs < KNOWN_MS, "known unavailability is told at once", { tookMs });
        while (!own.stopping) {
          const found = await own.call(1, ({ node }) =>
            node.coordination.kv.range(RangeRequest.make({ key: ownKey() })),
          );
          if (found.type !== "response") continue;
          versions = found.value.kvs.map(({ version }) => version);
          own.progress();
        }
      };
      await run(absences[how]?.(LOST_MS, GONE_MS) ?? [], client, LOST_MS + GONE_MS + 6_000);
      expect(versions).toEqual([1]); // the node itself has finished it, once
    },
  );

  test("that is back after a moment lets every call wait and succeed", async () => {
    let answered = 0;
    const client = async (one: Client): Promise<void> => {
      while (!one.stopping) {
        for (const call of [put, read, timestamp]) {
          const { result } = await timed(one, call);
          assert(result.type === "response", "what heals within an election is no error", { result });
          answered++;
          one.progress();
        }
        await one.sleep(20);
      }
    };
    const faults = [6_000, 9_000, 12_000].flatMap(
      (atMs, i) => absences[i === 1 ? "crashed" : "cut off"]?.(atMs, 600) ?? [],
    );
    await run(faults, client, 16_000);
    expect(answered).toBeGreaterThan(200);
  });
});
