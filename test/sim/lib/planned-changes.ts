/** An operator for runs in which no transaction may fail. */
import { ignoreOperatingError } from "../../../src/group/ignore-operating-error.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";
import { STALL_MS } from "./stalls.ts";
import { transferLeaders } from "./tablet-stories.ts";

/** For loads whose transactions wait for each other: each one in a lock's queue may back off in its turn. */
export const QUEUE_STALL_MS: number = 2 * STALL_MS;

/** Splits, merges and transfers tablets in turn, whatever locks they have. */
export async function changeTablets(client: SimClient<KeyspaceNode>): Promise<void> {
  const { random } = client;
  await client.sleep(1_000);
  for (let round = 0; round < 4; round++) {
    // A request backs off for up to 500 ms, so it could meet every one of an unbroken series of changes (sim/no-stall).
    if (round === 2) await client.sleep(600);
    await client.call(1, async ({ keyspace: { admin } }) => {
      const { tablet } = random.pick(await admin.tablets());
      await admin.split(tablet, undefined).catch(ignoreOperatingError); // it may have a single key
    });
    for (let node = 1; node <= client.nodes; node++) await transferLeaders(client, node);
    await client.call(1, async ({ keyspace: { admin } }) => {
      const lefts = (await admin.tablets()).slice(0, -1);
      if (lefts.length > 0) await admin.merge(random.pick(lefts).tablet).catch(ignoreOperatingError);
    });
  }
}
