/**
 * The errors of `ring/`. Every check runs before anything is computed or changed, and placements are immutable. So
 * after an error the old placement is still valid.
 * Source  the zones of `not-enough-zones` are the failure domains of CRUSH (Weil et al. 2006, section 3.2).
 */
import { AlthingError } from "../base/errors.ts";

export type PlacementReason =
  /** A node without a valid id, a duplicate id, or an empty list of nodes. */
  | "bad-node"
  | "bad-weight"
  | "bad-setting"
  | "unknown-node"
  | "node-exists"
  /** There are fewer nodes than requested replicas. */
  | "not-enough-nodes"
  | "not-enough-zones"
  /** The algorithm does not support this, or has no capacity for it. */
  | "unsupported"
  /** A snapshot that is damaged, has another version, or contains something else. */
  | "bad-snapshot";

export class PlacementError extends AlthingError {
  readonly reason: PlacementReason;

  constructor(reason: PlacementReason, message: string, details: Readonly<Record<string, unknown>> = {}) {
    super(reason === "bad-snapshot" ? "DATA_CORRUPT" : "CONFIG_INVALID", message, { details: { reason, ...details } });
    this.name = "PlacementError";
    this.reason = reason;
  }
}

/** Throws unless `value` is an integer in [min, max]. */
export function checkInteger(name: string, value: number, min: number, max: number): number {
  if (!Number.isSafeInteger(value) || value < min || value > max) {
    const message = `Cannot place with ${name} ${value}: it must be an integer from ${min} to ${max}`;
    throw new PlacementError("bad-setting", message, { name, value });
  }
  return value;
}
