/** Replaces the store on an acceptor, without opening a file. The services above find that the state is not here. */
import { assert } from "../base/assert.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { Store } from "../coordination/store/store.ts";
import type { Clock } from "../ports/clock.ts";
import type { Kernels } from "../ports/kernels.ts";
import { EMPTY_READER, type Engine } from "../storage/engine/engine.ts";

/** An empty engine that rejects every write. */
export const noEngine: Engine = {
  ...EMPTY_READER,
  write: () => Promise.reject(new AlthingError("CLOSED", "Cannot write: this node stores no state")),
  snapshot: () => ({ ...EMPTY_READER, close: () => undefined }),
  size: () => ({ fileBytes: 0, usedBytes: 0 }),
  reusableBytes: () => 0,
  close: () => Promise.resolve(),
};

/** A store that waits forever for a snapshot, so that it is never read (kv-store/no-read-in-install). */
export async function statelessStore(ports: { readonly kernels: Kernels; readonly clock: Clock }): Promise<Store> {
  const store = new Store({ engine: noEngine, kernels: ports.kernels, clock: ports.clock });
  await store.restore(failingStream()).catch((error: unknown) => {
    if (!hasCode(error, "CLOSED")) throw error;
  });
  assert(!store.isComplete, "an acceptor's store is never ready");
  return store;
}

async function* failingStream(): AsyncGenerator<Uint8Array> {
  yield* [];
  throw new AlthingError("CLOSED", "Cannot restore: this node stores no state");
}
