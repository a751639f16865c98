/**
 * The client of the console's SQL routes (`src/protocols/console/sql-routes.ts`).
 *
 * console/sql-outcome-known. The page says that statements have failed only if the node says so. Without a response
 *     their outcome is unknown. So Cancel asks the node to stop, and waits for the response.
 */

import { useEffect, useMemo, useState } from "preact/hooks";
import type { SqlFailure, SqlOutcome } from "../../src/api/console-pages.ts";
import { Observable, useObservable } from "./observable.ts";
import { call, errorMessage, RequestError } from "./request.ts";
import { route } from "./route.ts";

export const DEFAULT_DATABASE = "althing";
/** Effectively no timeout: the user cancels a statement that runs too long. */
const TIMEOUT_MS = 24 * 3_600_000;
/** With these codes the node rejects a request before it opens a session. */
const REJECTIONS = ["ACCESS_DENIED", "UNAUTHENTICATED", "REQUEST_INVALID", "REQUEST_TOO_LARGE", "NOT_FOUND"];

export interface RunState<T> {
  readonly isBusy: boolean;
  /** The outcome of the last finished run. It remains while the next one is running. */
  readonly outcome?: T | undefined;
  /** Set if the request failed. SQL errors are in `outcome`. */
  readonly error?: string;
  /** The request has failed, but the node may have run it. */
  readonly isUnknown?: boolean;
}

interface Sending {
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly branch: string;
}

/** One request at a time. */
export class SqlRun<T> extends Observable<RunState<T>> {
  #running: { readonly id: string; readonly branch: string; readonly controller: AbortController } | undefined;

  constructor() {
    super({ isBusy: false });
  }

  /** Abandons the previous request, if any. Resolves with undefined if the request fails. */
  async start(send: (id: string, options: Sending) => Promise<T>): Promise<T | undefined> {
    this.abandon();
    const id = crypto.getRandomValues(new Uint32Array(4)).join("-"); // `randomUUID` needs HTTPS
    const own = { id, branch: route.value.branch, controller: new AbortController() };
    this.#running = own;
    this.set({ isBusy: true, outcome: this.value.outcome });
    let next: RunState<T>;
    try {
      const outcome = await send(id, { signal: own.controller.signal, timeoutMs: TIMEOUT_MS, branch: own.branch });
      next = { isBusy: false, outcome };
    } catch (error) {
      next = { isBusy: false, error: errorMessage(error), isUnknown: !isRejection(error) };
    }
    if (this.#running !== own) return undefined;
    this.#running = undefined;
    this.set(next);
    return next.outcome;
  }

  /** console/sql-outcome-known */
  cancel(): void {
    if (this.#running === undefined) return;
    const { id, branch, controller } = this.#running;
    call("POST console/sql/cancel", { id }, { branch }).then(
      // Its response is on the way, or a load balancer has chosen another node.
      ({ wasRunning }) => wasRunning || setTimeout(() => controller.abort(), 1_000),
      () => controller.abort(),
    );
  }

  abandon(): void {
    this.#running?.controller.abort();
  }
}

/** After a restart, the rejected request may be the browser's repetition of one that the old process has run. */
const isRejection = (error: unknown): boolean =>
  error instanceof RequestError && REJECTIONS.includes(error.code) && error.reason !== "other-instance";

/** The node lost its connection to others, or stopped, possibly during the commit. */
export const isInDoubt = ({ sqlState }: SqlFailure): boolean => /^(?:08|40003|57P0[12])/.test(sqlState);

/** For requests that change nothing. Unmounting the component abandons them. */
export function useSqlRun<T>(): readonly [SqlRun<T>, RunState<T>] {
  const run = useMemo(() => new SqlRun<T>(), []);
  useEffect(() => () => run.abandon(), []);
  return [run, useObservable(run)];
}

/** Opening a link runs these queries, and a view can call a function such as nextval(). Hence the transaction. */
export const readOnly = (query: string): string => `begin read only; ${query}; commit`;

/** The values of boolean SQL expressions. They count as true until the node has responded, which checks anyway. */
export function usePrivileges(database: string, tests: readonly string[]): readonly boolean[] {
  const text = `select ${tests.join(", ")}`;
  const [known, setKnown] = useState<{ readonly text: string; readonly outcome: SqlOutcome }>();
  useEffect(() => {
    const abort = new AbortController();
    call("POST console/sql", { database, text }, { signal: abort.signal }).then(
      (outcome) => setKnown({ text, outcome }),
      () => undefined,
    );
    return () => abort.abort();
  }, [database, text]);
  return tests.map((_, i) => known?.text !== text || known.outcome.results[0]?.rows[0]?.[i] !== "f");
}
