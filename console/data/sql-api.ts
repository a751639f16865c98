/** The client of the console's SQL routes (`src/protocols/console/sql-routes.ts`). */

import { useEffect, useRef, useState } from "preact/hooks";
import type { SqlOutcome } from "../../src/api/console-pages.ts";
import { call, errorMessage } from "./request.ts";

export const DEFAULT_DATABASE = "althing";
/** Effectively no timeout: the user cancels a statement that runs too long. */
const TIMEOUT_MS = 24 * 3_600_000;

interface RunState {
  readonly isBusy: boolean;
  /** The outcome of the last finished run. It remains while the next one is running. */
  readonly outcome?: SqlOutcome | undefined;
  /** Set if the request failed or was canceled. SQL errors are in `outcome`. */
  readonly error?: string;
}

export interface SqlRun extends RunState {
  /** Cancels the previous run, if any. Resolves with undefined if the request fails. */
  readonly start: (database: string, text: string) => Promise<SqlOutcome | undefined>;
  readonly cancel: () => void;
}

/** Runs SQL text, one request at a time. Unmounting the component cancels the running statement. */
export function useSqlRun(): SqlRun {
  const [state, setState] = useState<RunState>({ isBusy: false });
  const running = useRef<AbortController>(undefined);
  const cancel = (): void => running.current?.abort();
  useEffect(() => cancel, []);
  const start: SqlRun["start"] = async (database, text) => {
    cancel();
    const controller = new AbortController();
    const { signal } = controller;
    running.current = controller;
    setState(({ outcome }) => ({ isBusy: true, outcome }));
    let next: RunState;
    try {
      const options = { signal, timeoutMs: TIMEOUT_MS };
      next = { isBusy: false, outcome: await call("POST console/sql", { database, text }, options) };
    } catch (error) {
      const message = signal.aborted ? "Canceled. Uncommitted changes were rolled back." : errorMessage(error);
      next = { isBusy: false, error: message };
    }
    if (running.current === controller) setState(next);
    return next.outcome;
  };
  return { ...state, start, cancel };
}
