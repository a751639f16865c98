/** An answer that is asked for again and again while the page is seen. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { ask, textOf } from "./ask.ts";

export interface Answer<T> {
  /** The last answer, also while the next one fails. Undefined: there is none yet for this path. */
  readonly value: T | undefined;
  readonly error: string | undefined;
  /** Asks at once, for example after a change. */
  readonly again: () => void;
}

interface Heard<T> {
  readonly path: string;
  readonly value: T | undefined;
  readonly error: string | undefined;
}

export interface AnswerOptions {
  readonly everyMs?: number;
  /** Makes it a POST. */
  readonly body?: unknown;
  /** The answer for another path stays until the new one is there, so that a list does not vanish under its controls. */
  readonly keepsLast?: boolean;
}

export function useAnswer<T>(
  path: string,
  { everyMs = 2_000, body, keepsLast = false }: AnswerOptions = {},
): Answer<T> {
  const written = body === undefined ? path : `${path} ${JSON.stringify(body)}`;
  const [heard, setHeard] = useState<Heard<T>>({ path: written, value: undefined, error: undefined });
  const wake = useRef<() => void>(() => undefined);
  useEffect(() => {
    const ending = new AbortController();
    let timer = 0;
    const look = async (): Promise<void> => {
      clearTimeout(timer);
      if (!document.hidden) {
        try {
          const value = await ask<T>(path, { signal: ending.signal, ...(body === undefined ? {} : { body }) });
          if (!ending.signal.aborted) setHeard({ path: written, value, error: undefined });
        } catch (error) {
          if (!ending.signal.aborted)
            setHeard((last) => ({
              path: written,
              value: last.path === written ? last.value : undefined,
              error: textOf(error),
            }));
        }
      }
      clearTimeout(timer);
      if (!ending.signal.aborted) timer = setTimeout(() => void look(), everyMs);
    };
    wake.current = () => void look();
    document.addEventListener("visibilitychange", wake.current, { signal: ending.signal });
    void look();
    return () => {
      ending.abort();
      clearTimeout(timer);
    };
  }, [written, everyMs]);
  const again = useCallback(() => wake.current(), []);
  const isCurrent = heard.path === written;
  return { value: isCurrent || keepsLast ? heard.value : undefined, error: isCurrent ? heard.error : undefined, again };
}

/** Does something that a person has asked for. `error` is what went wrong the last time. */
export function useDeed(): {
  readonly isBusy: boolean;
  readonly error: string | undefined;
  readonly run: (work: () => Promise<unknown>) => void;
} {
  const [state, setState] = useState<{ readonly isBusy: boolean; readonly error: string | undefined }>({
    isBusy: false,
    error: undefined,
  });
  const run = useCallback((work: () => Promise<unknown>) => {
    setState({ isBusy: true, error: undefined });
    work().then(
      () => setState({ isBusy: false, error: undefined }),
      (error: unknown) => setState({ isBusy: false, error: textOf(error) }),
    );
  }, []);
  return { ...state, run };
}
