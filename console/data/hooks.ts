/** Hooks for API requests: periodic polling while the tab is visible, and actions started by the user. */

import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { call, errorMessage, type InputAt, type Line, type ResponseAt } from "./request.ts";

export interface Polled<T> {
  /** The last successful response, retained while later polls fail. Undefined until the first response. */
  readonly value: T | undefined;
  readonly error: string | undefined;
  /** Polls immediately, for example after a write. */
  readonly refresh: () => void;
}

interface PollResult<T> {
  readonly path: string;
  readonly value: T | undefined;
  readonly error: string | undefined;
}

export interface PollingOptions<T = unknown> {
  /** A function receives the response, or undefined after a failure. It must not change between renders. */
  readonly intervalMs?: number | ((response: T | undefined) => number);
  /** Shows the previous path's response until the new one arrives, so that a list does not flicker while paging. */
  readonly keepPrevious?: boolean;
}

export function usePolling<L extends Line>(
  line: L,
  input: InputAt<L>,
  { intervalMs = 2_000, keepPrevious = false }: PollingOptions<ResponseAt<L>> = {},
): Polled<ResponseAt<L>> {
  type T = ResponseAt<L>;
  const key = `${line} ${JSON.stringify(input)}`;
  const [result, setResult] = useState<PollResult<T>>({ path: key, value: undefined, error: undefined });
  const wake = useRef<() => void>(() => undefined);
  useEffect(() => {
    const abort = new AbortController();
    let timer = 0;
    const poll = async (): Promise<void> => {
      clearTimeout(timer);
      let value: T | undefined;
      if (!document.hidden) {
        try {
          value = await call(line, input, { signal: abort.signal });
          if (!abort.signal.aborted) setResult({ path: key, value, error: undefined });
        } catch (error) {
          if (!abort.signal.aborted)
            setResult((last) => ({
              path: key,
              value: last.path === key ? last.value : undefined,
              error: errorMessage(error),
            }));
        }
      }
      clearTimeout(timer);
      const delayMs = typeof intervalMs === "number" ? intervalMs : intervalMs(value);
      if (!abort.signal.aborted) timer = setTimeout(() => void poll(), delayMs);
    };
    wake.current = () => void poll();
    document.addEventListener("visibilitychange", wake.current, { signal: abort.signal });
    void poll();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [key, intervalMs]);
  const refresh = useCallback(() => wake.current(), []);
  const isCurrent = result.path === key;
  return {
    value: isCurrent || keepPrevious ? result.value : undefined,
    error: isCurrent ? result.error : undefined,
    refresh,
  };
}

/** Runs an action started by the user, and then `onDone`. `error` is the message of the most recent failure. */
export function useAction(onDone?: () => void): {
  readonly isBusy: boolean;
  readonly error: string | undefined;
  readonly run: (work: () => Promise<unknown>) => void;
} {
  const [state, setState] = useState<{ readonly isBusy: boolean; readonly error: string | undefined }>({
    isBusy: false,
    error: undefined,
  });
  const run = (work: () => Promise<unknown>): void => {
    setState({ isBusy: true, error: undefined });
    work()
      .then(onDone)
      .then(
        () => setState({ isBusy: false, error: undefined }),
        (error: unknown) => setState({ isBusy: false, error: errorMessage(error) }),
      );
  };
  return { ...state, run };
}
