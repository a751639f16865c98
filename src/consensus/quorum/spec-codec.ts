/**
 * Quorum specifications (Howard, Malkhi & Spiegelman 2016, section 3) as bytes. This module does not check whether one
 * is safe, because that depends on the voters.
 */
import * as c from "../../base/codec.ts";
import type { QuorumSpec } from "./quorum-spec.ts";

const nodeLists = c.list(c.list(c.nodeId));

/** Writes integers only; `hasOnlyIntegers` checks that a specification has no other numbers. */
export const quorumSpec: c.Codec<QuorumSpec> = c.union({
  majority: {},
  sizes: { phase1: c.varint, phase2: c.varint },
  weighted: { phase1: c.varint, phase2: c.varint, weights: c.list(c.struct({ id: c.nodeId, weight: c.varint })) },
  grid: { rows: nodeLists },
  zones: { zonesLost: c.varint, zones: nodeLists },
});

/** True if the specification has only integers, as the encoding requires. */
export function hasOnlyIntegers(spec: QuorumSpec): boolean {
  switch (spec.type) {
    case "majority":
    case "grid":
      return true;
    case "sizes":
      return [spec.phase1, spec.phase2].every(isCount);
    case "weighted":
      return [spec.phase1, spec.phase2, ...spec.weights.map(({ weight }) => weight)].every(isCount);
    case "zones":
      return isCount(spec.zonesLost);
  }
}

const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
