/** What a node publishes about its program. */
import type { VersionRange } from "../../config/cluster-version.ts";

export interface Build {
  /** The version of the package. */
  readonly version: string;
  /** The abbreviated Git commit, or `unknown` if the node does not run from the bundle. */
  readonly commit: string;
  /** The cluster versions that the node supports. */
  readonly clusterVersions: VersionRange;
}

/** Replaced by `scripts/lib/bundle.ts`. */
declare const ALTHING_COMMIT: string | undefined;

export const COMMIT: string = typeof ALTHING_COMMIT === "string" ? ALTHING_COMMIT : "unknown";
