/**
 * Data that need many election timeouts to cross a link. The leader must stay in place, and the data must arrive.
 * `ALTHING_LONG=1` takes the largest entry that is allowed, over 1 MB/s: more than two minutes of simulated time.
 */

import { crc32 } from "node:zlib";
import { describe, expect, test } from "vitest";
import { COMMAND_BYTES_MAX } from "../../src/config/limits.ts";
import { consensusEngines } from "../../src/config/node-config.ts";
import { replicatedGroup } from "../../src/sim/replicated-group.ts";
import { simKernels } from "../../src/sim/sim-kernels.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { AppendMachine, appendCommand } from "../../src/sim/testing/append-machine.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";

const load = isLong
  ? { entryBytes: COMMAND_BYTES_MAX, bytesPerMs: 1_000 }
  : { entryBytes: 1024 * 1024, bytesPerMs: 250 };
const crossingMs = load.entryBytes / load.bytesPerMs;
const link = { delayMinMs: 1, delayMeanMs: 0.5, bytesPerMs: load.bytesPerMs, lossChance: 0, retransmitMs: 200 };
const kernels = { ...simKernels, crc32: (bytes: Uint8Array, start?: number): number => crc32(bytes, start) };

describe.each(consensusEngines)("%s", (consensus) => {
  test("a large entry is committed in the first term, without being sent twice", async () => {
    const timeoutMs = 5 * crossingMs;
    const outcomes: string[] = [];
    const electedMs: number[] = [];
    let [askedMs, tookMs] = [0, 0];
    await runSimulation({
      ...replicatedGroup({
        consensus,
        machine: () => new AppendMachine(),
        limits: { requestBytesMax: COMMAND_BYTES_MAX, logRetentionBytes: 2 * COMMAND_BYTES_MAX },
      }),
      seed: 1,
      host: nodeSimHost,
      kernels,
      faults: "none",
      network: { datagram: undefined, resetChance: 0, corruptChance: 0, link },
      durationMs: timeoutMs,
      clients: 1,
      client: async (c) => {
        await c.sleep(100); // Paxos begins a new era right after its first election
        const command = appendCommand(0, 1, load.entryBytes - 16);
        askedMs = c.nowMs;
        const call = await c.call(1, ({ group }) => group.propose(command, { timeoutMs }), { timeoutMs });
        outcomes.push(call.type === "response" ? call.value.type : call.type);
        tookMs = c.nowMs - askedMs;
      },
      observe: (_, event, atMs) => {
        if (event.type === "role" && event["role"] === "leader") electedMs.push(atMs);
      },
    });
    expect(outcomes).toEqual(["committed"]);
    expect(electedMs.filter((ms) => ms > askedMs)).toEqual([]);
    // Node 1 sends it to the leader, and the leader to the others. Twice on one link would take three times as long.
    expect(tookMs).toBeLessThan(2.5 * crossingMs);
  });
});
