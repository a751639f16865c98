/**
 * Calls `work` for each item, for up to `concurrency` items at a time. The next item is read when one is done, so the
 * source need not fit into memory. Rejects with the first error, after the running calls have ended.
 */
export async function forEachConcurrently<T>(
  items: AsyncIterable<T> | Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const running = new Set<Promise<void>>();
  let failure: { readonly error: unknown } | undefined;
  try {
    for await (const item of items) {
      const job = work(item).catch((error: unknown) => {
        failure ??= { error };
      });
      running.add(job);
      void job.then(() => running.delete(job));
      if (running.size >= concurrency) await Promise.race(running);
      if (failure !== undefined) break;
    }
  } finally {
    await Promise.all(running);
  }
  if (failure !== undefined) throw failure.error;
}
