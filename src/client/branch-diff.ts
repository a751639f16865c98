/** The client's side of branch-diff/polled. */
import type { BranchAdmin, BranchDiff, DiffProgress } from "../api/branch-admin.ts";

export interface DiffOptions {
  /** Called about once a second. */
  readonly onProgress?: ((progress: DiffProgress) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

export async function awaitDiff(
  admin: Pick<BranchAdmin, "diff">,
  from: string,
  to: string,
  { onProgress, signal }: DiffOptions,
): Promise<BranchDiff> {
  // A page that is served without TLS has no `randomUUID`.
  for (const id = crypto.getRandomValues(new Uint32Array(4)).join("-"); ;) {
    signal?.throwIfAborted();
    const { progress, result } = await admin.diff({ from, to, id });
    onProgress?.(progress);
    if (result !== null) return result;
  }
}
