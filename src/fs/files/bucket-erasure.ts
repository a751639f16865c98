/** Reads and sets the erasure coding policy of a bucket, for `stored-files.ts`. */
import { AlthingError } from "../../base/errors.ts";
import { type ErasureLayout, whyInvalid } from "../erasure/shard-layout.ts";
import type { ObjectStore } from "../objects/object-store.ts";

/** Fails with NOT_FOUND, REQUEST_INVALID, and CONFLICT if the cluster cannot place the layout. */
export async function erasureOf(
  store: ObjectStore,
  bucket: string,
  layout: ErasureLayout | null | undefined,
): Promise<{ readonly layout: ErasureLayout | null }> {
  if (layout === undefined) return { layout: (await store.bucket(bucket)).settings.erasure ?? null };
  const erasure = layout === null ? null : { dataShards: layout.dataShards, parityShards: layout.parityShards };
  await store.changeBucket(bucket, ({ erasure: before = null, ...settings }) => {
    if (store.contents.erasure?.isInherited === true && JSON.stringify(before) !== JSON.stringify(erasure)) {
      const why = "a branch shares the blobs of main, and its policies; nothing was changed; set the policy in main";
      throw new AlthingError("CONFLICT", `Cannot change the erasure coding of the bucket ${bucket}: ${why}`);
    }
    if (erasure === null) return settings;
    check(store, bucket, erasure);
    return { ...settings, erasure };
  });
  store.contents.erasure?.policyChanged();
  return { layout: erasure };
}

function check({ contents }: ObjectStore, bucket: string, layout: ErasureLayout): void {
  const cannot = `Cannot erasure-code the bucket ${bucket}`;
  const invalid = whyInvalid(layout);
  if (invalid !== undefined) throw new AlthingError("REQUEST_INVALID", `${cannot}: ${invalid}; nothing was changed`);
  const why = contents.erasure === undefined ? "its store has no nodes" : contents.erasure.whyRejected(layout);
  if (why !== undefined)
    throw new AlthingError("CONFLICT", `${cannot}: ${why}; nothing was changed; add nodes, or choose another layout`);
}
