/** Garbage collection while the leader of the meta group changes. Ten minutes of history are scaled to two seconds. */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { story } from "./lib/read-stories.ts";
import { lead } from "./lib/tablet-stories.ts";

const HISTORY_MS = 2_000;
const DURATION_MS = 12_000;

test.each([
  ["each round", 0.1],
  ["the first horizon", 1.4],
])("gc-progress/survives-leaders: the horizon rises although no leader stays until %s", async (_, histories) => {
  await story(
    { tuning: { controller: { historyMs: HISTORY_MS } }, durationMs: DURATION_MS + 4_000 },
    async (client) => {
      await client.call(1, ({ database }) => database.put("first", 1));
      /** Each timestamp was issued before `afterMs`, and after `beforeMs`. */
      const issued: { readonly at: number; readonly beforeMs: number; readonly afterMs: number }[] = [];
      const startMs = client.nowMs;
      for (let turn = 0; client.nowMs < startMs + DURATION_MS; turn++) {
        const leader = (turn % 3) + 1;
        await lead(client, undefined, leader);
        const beforeMs = client.nowMs;
        const next = await client.call(leader, ({ node }) => node.coordination.timestamps.next());
        assert(next.type === "response", "the oracle responds", next);
        issued.push({ at: next.value, beforeMs, afterMs: client.nowMs });
        await client.sleep(histories * HISTORY_MS);

        const nowMs = client.nowMs;
        const seen = await client.call(leader, async ({ keyspace }) => ({
          horizon: [...keyspace.replicas][0]?.store.horizon ?? 0,
          ageMs: keyspace.gcHorizon?.ageMs ?? 0,
        }));
        assert(seen.type === "response", "the node responds", seen);
        const { horizon, ageMs } = seen.value;
        // gc-progress/clock-lags
        const passedEarly = issued.filter(({ at, beforeMs }) => at <= horizon && beforeMs > client.nowMs - HISTORY_MS);
        expect(passedEarly).toEqual([]);
        const retainedLate = issued.filter(({ at, afterMs }) => at > horizon && afterMs < nowMs - 2.5 * HISTORY_MS);
        expect(retainedLate).toEqual([]);
        if (horizon > 0) expect(ageMs).toSatisfy((ms) => ms >= HISTORY_MS / 2 && ms < 2.5 * HISTORY_MS);
      }
    },
  );
});
