/**
 * Waits for a change of keys in any number of tablets: one request to each of them, and the first response wins.
 * Leaves  waiting to `tablet/key-watches.ts`, renewing the watch to the caller.
 * Source  Hunt et al. 2010 (ZooKeeper), section 2.1: a one-time watch may end without an event, and the client sets it
 *         again.
 */

import { compareBytes } from "../../base/bytes.ts";
import { WATCH_MS } from "../tablet/key-watches.ts";
import type { Routing, TabletLink } from "../tablet-link.ts";
import type { WatchedKey } from "../tablet-protocol.ts";
import type { KeyWatchCall } from "../transaction-service.ts";

/** Calls `done` once: with the changed keys, none on timeout, or undefined if a tablet fails or it is cancelled. */
export function watchKeys(
  link: TabletLink,
  { watcher, keys }: KeyWatchCall,
  timeoutMs: number,
  done: (changed: readonly Uint8Array[] | undefined) => void,
): () => void {
  const parts = Map.groupBy(
    keys.flatMap((watched) => piecesOf(link.routing, watched)),
    ({ key }) => link.routing.at(key).tablet,
  );
  let isDone = false;
  const cancels: (() => void)[] = [];
  const end = (changed: readonly Uint8Array[] | undefined): void => {
    if (isDone) return;
    isDone = true;
    for (const cancel of cancels) cancel();
    done(changed);
  };
  for (const part of parts.values()) {
    const [first] = part;
    if (first === undefined) continue;
    const request = { type: "watch", watcher, keys: part } as const;
    cancels.push(
      link.send(first.key, request, timeoutMs + WATCH_MS, (response) =>
        end(response.type === "changed" ? response.keys : undefined),
      ),
    );
  }
  return () => end(undefined);
}

/** Divides a watched range at the boundaries of tablets. */
function piecesOf(routing: Routing, watched: WatchedKey): readonly WatchedKey[] {
  const end = routing.at(watched.key).range.to;
  if (watched.to === undefined || end === undefined || compareBytes(watched.to, end) <= 0) return [watched];
  return [{ ...watched, to: end }, ...piecesOf(routing, { ...watched, key: end })];
}
