/** Waits for real events, with a time limit. */

/** Resolves after `ms` milliseconds. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}

/**
 * Calls `ask` every `everyMs` until it returns something other than undefined.
 * Fails after `limitMs`, and names `what` it was waiting for.
 */
export async function until<T>(
  what: string,
  limitMs: number,
  ask: () => Promise<T | undefined> | T | undefined,
  everyMs = 20,
): Promise<T> {
  const end = performance.now() + limitMs;
  for (;;) {
    const answer = await ask();
    if (answer !== undefined) return answer;
    if (performance.now() > end) throw new Error(`Cannot continue: ${what} did not come in ${limitMs} ms`);
    await sleep(everyMs);
  }
}
