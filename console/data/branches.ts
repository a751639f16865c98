/** The list of branches, which the switcher and the page of branches both show. */

import { useEffect } from "preact/hooks";
import { type Polled, usePolling } from "./hooks.ts";
import { Observable } from "./observable.ts";
import type { ResponseAt } from "./request.ts";

const changes = new Observable(undefined);

/** Reloads the list wherever it is shown. */
export const reloadBranches = (): void => changes.set(undefined);

/** Each request measures the branches on all nodes. */
export function useBranches(intervalMs: number): Polled<ResponseAt<"GET branches">> {
  const polled = usePolling("GET branches", {}, { intervalMs });
  useEffect(() => changes.listen(polled.refresh), []);
  return polled;
}
