/**
 * Quorum specifications (Howard, Malkhi & Spiegelman 2016, section 3) as text: one line, which a shell takes without
 * quotes.
 *
 *   majority
 *   sizes:4,3                     phase 1 needs any 4 voters, phase 2 any 3
 *   weighted:3,2/1=2,2=1,3=1      phase 1 needs a weight of 3, phase 2 of 2; voter 1 weighs 2, the others 1
 *   grid:1,2/3,4                  the rows, beginning with the first; phase 1 needs a column, phase 2 a row
 *   zones:1/1,2/3,4/5,6           how many zones may be lost, here one; then the voters of each zone
 *
 * The kind comes first, then its numbers, then the ids of the voters.
 */
import { AlthingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { QuorumSpec } from "./quorum-spec.ts";

/** The notation in short, for error messages and help output. */
const QUORUMS_NOTATION = "majority, sizes:P1,P2, weighted:P1,P2/ID=W,…, grid:ID,…/ID,…, zones:LOST/ID,…/ID,…";

/** Fails with CONFIG_INVALID if the string is not in the notation. `quorumSystem` checks for safety. */
export function parseQuorums(text: string): QuorumSpec {
  const at = text.indexOf(":");
  const kind = at < 0 ? text : text.slice(0, at);
  const parts = at < 0 ? [] : text.slice(at + 1).split("/");
  const spec = read(kind, parts);
  if (typeof spec === "string") throw new AlthingError("CONFIG_INVALID", `Cannot read the quorums "${text}": ${spec}`);
  return spec;
}

/** The inverse of `parseQuorums`. */
export function formatQuorums(spec: QuorumSpec): string {
  switch (spec.type) {
    case "majority":
      return "majority";
    case "sizes":
      return `sizes:${spec.phase1},${spec.phase2}`;
    case "weighted": {
      const weights = spec.weights.map(({ id, weight }) => `${id}=${weight}`).join(",");
      return `weighted:${spec.phase1},${spec.phase2}/${weights}`;
    }
    case "grid":
      return `grid:${spec.rows.map((row) => row.join(",")).join("/")}`;
    case "zones":
      return `zones:${spec.zonesLost}/${spec.zones.map((zone) => zone.join(",")).join("/")}`;
  }
}

/** The specification, or a parse error message. */
function read(kind: string, parts: readonly string[]): QuorumSpec | string {
  switch (kind) {
    case "majority":
      return parts.length === 0 ? { type: "majority" } : "majority takes no numbers";
    case "sizes": {
      const [phase1, phase2, ...more] = numbers(parts[0]);
      if (phase1 === undefined || phase2 === undefined || more.length > 0 || parts.length !== 1) {
        return "expected two sizes, as in sizes:4,3";
      }
      return { type: "sizes", phase1, phase2 };
    }
    case "weighted": {
      const [phase1, phase2, ...more] = numbers(parts[0]);
      const weights = (parts[1] ?? "").split(",").map(weight);
      const named = weights.filter((entry) => entry !== undefined);
      if (phase1 === undefined || phase2 === undefined || more.length > 0 || parts.length !== 2) {
        return "expected two sums and the weights, as in weighted:3,2/1=2,2=1,3=1";
      }
      if (named.length !== weights.length) return "a weight is written ID=WEIGHT, with integers";
      return { type: "weighted", weights: named, phase1, phase2 };
    }
    case "grid": {
      const rows = parts.map(ids);
      const named = rows.filter((row) => row !== undefined);
      if (named.length !== rows.length || rows.length === 0) return "expected rows of ids, as in grid:1,2/3,4";
      return { type: "grid", rows: named };
    }
    case "zones": {
      const [zonesLost, ...more] = numbers(parts[0]);
      const zones = parts.slice(1).map(ids);
      const named = zones.filter((zone) => zone !== undefined);
      if (zonesLost === undefined || more.length > 0 || named.length !== zones.length || zones.length === 0) {
        return "expected how many zones may be lost and the ids of each zone, as in zones:1/1,2/3,4/5,6";
      }
      return { type: "zones", zones: named, zonesLost };
    }
    default:
      return `expected one of ${QUORUMS_NOTATION}`;
  }
}

const isInteger = (text: string): boolean => /^\d{1,15}$/.test(text);

/** The integers of a list; empty if any item is not an integer. */
function numbers(text: string | undefined): readonly number[] {
  const list = text?.split(",") ?? [];
  return list.every(isInteger) ? list.map(Number) : [];
}

function ids(text: string): readonly NodeId[] | undefined {
  const list = numbers(text);
  return list.length === 0 || list.some((id) => id < 1) ? undefined : list.map(nodeId);
}

function weight(text: string): { readonly id: NodeId; readonly weight: number } | undefined {
  const [id = "", sum = "", ...more] = text.split("=");
  const isValid = isInteger(id) && isInteger(sum) && more.length === 0 && Number(id) >= 1;
  return isValid ? { id: nodeId(Number(id)), weight: Number(sum) } : undefined;
}
