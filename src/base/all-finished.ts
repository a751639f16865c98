/** As `Promise.all`, but it leaves no work in flight when it fails. It rejects with the first error in list order. */
export async function allFinished(work: readonly Promise<void>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
