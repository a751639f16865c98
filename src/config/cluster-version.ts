/**
 * Cluster versions, and the features that each one enables. A *cluster version* is an integer that names a set of
 * stored and wire formats. A build supports a range of them, and a cluster has one *active* version
 * (design/consensus.md#cluster-versions).
 * Leaves  raising the active version to `node/version/`.
 * Source  the version gates of CockroachDB, and the cluster version of etcd.
 *
 * A gate guards *writing*: code that stores or sends a new format asks `isActive` first, and otherwise uses the old
 * one. Code that reads or applies a format never asks, because another node may learn of the new version earlier.
 */
import { AlthingError } from "../base/errors.ts";

/** The cluster version that enables each feature. CONTRIBUTING.md says how to add one. */
export const featureVersions = {
  /** The records, commands and calls that 0.2.0 adds. docs/guide/upgrades.md lists what depends on them. */
  "safe-defaults": 3,
  /** The tablets, directory entries and calls of branches. */
  branches: 3,
  /** Locales of databases and of the C library, nondeterministic collations, keys in their order, and hashed keys. */
  collations: 3,
  /**
   * Update counts, `xid8`, `ltree`, `fuzzystrmatch`, statistics targets of indexes, newer syntax in stored SQL, the
   * privilege MAINTAIN, the options INHERIT and SET of memberships, infinite intervals, and newer jsonpath methods.
   */
  builtins: 3,
  /** The rows and the call of imports and subscriptions. */
  imports: 3,
  /** The entries of vector indexes and of GiST indexes on ranges, and the type `halfvec`. */
  "vectors-and-ranges": 3,
  /** Event triggers and their functions, user-defined operators, and table inheritance. */
  "sql-objects": 3,
  /** Heartbeats that say when the next one is due, and pongs that no ping has requested. */
  resting: 3,
} as const;

export type Feature = keyof typeof featureVersions;

/** Both bounds are included. */
export interface VersionRange {
  readonly min: number;
  readonly max: number;
}

/**
 * The cluster versions of this build. Raising `min` ends upgrades from the releases before it, and their gates.
 * Versions 1 and 2 have the same formats: 0.1.0 could be held at either, and understands both.
 */
export const supportedVersions: VersionRange = { min: 1, max: Math.max(...Object.values(featureVersions)) };

export interface FeatureGates {
  /** True if every node understands the feature, now and after any restart. Once true, it stays true. */
  isActive(feature: Feature): boolean;
}

/** `1 to 3`, or `1`. */
export const showVersions = ({ min, max }: VersionRange): string => (min === max ? `${min}` : `${min} to ${max}`);

/**
 * Checks that data of cluster version `version` can be read. `action` completes "Cannot …". `active`: the version of
 * the running cluster that is to receive the data. Fails with DATA_NEWER or DATA_OLDER.
 */
export function checkReadableVersion(
  action: string,
  version: number,
  { active, supported = supportedVersions }: { readonly active?: number; readonly supported?: VersionRange } = {},
): void {
  const fail = (code: "DATA_NEWER" | "DATA_OLDER", why: string, next: string): never => {
    const message = `Cannot ${action}: it has cluster version ${version}, and ${why}; nothing was changed`;
    throw new AlthingError(code, message, { details: { next } });
  };
  const range = `this build supports only ${showVersions(supported)}`;
  if (version > supported.max) {
    fail("DATA_NEWER", range, `use a release that supports version ${version}; a finalized upgrade cannot be undone`);
  }
  if (version < supported.min) {
    fail("DATA_OLDER", range, `upgrade with a release that supports versions ${version} and ${supported.min} first`);
  }
  if (active !== undefined && version > active) {
    fail("DATA_NEWER", `this cluster is at version ${active}`, "finalize the upgrade of this cluster first");
  }
}
