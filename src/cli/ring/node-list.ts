/** Parses lists of nodes in flags: `ID[=WEIGHT][@ZONE]`, separated by commas, as in `a,b=2@west,10.0.0.3:7400@east`. */
import type { NodeChange, NodeSpec } from "../../ring/ring-node.ts";
import { CliFailure } from "../failure.ts";

export interface ChangeFlags {
  readonly add?: string;
  readonly remove?: string;
  readonly reweight?: string;
}

/** The nodes of a list. Fails with the exit code for wrong usage. */
export function parseNodes(flag: string, list: string): readonly NodeSpec[] {
  return list.split(",").map((text) => {
    const match = /^([^=@]+)(?:=([^=@]+))?(?:@([^=@]*))?$/.exec(text.trim());
    const weight = match?.[2] === undefined ? 1 : Number(match[2]);
    if (match === null || Number.isNaN(weight)) {
      throw new CliFailure(
        "usage",
        `Cannot read ${flag} "${text}": a node is ID, ID=WEIGHT, ID@ZONE or ID=WEIGHT@ZONE`,
      );
    }
    return { id: match[1] ?? "", weight, zone: match[3] ?? "" };
  });
}

/** The changes in their order: removals, then new weights, then additions. */
export function parseChanges(flags: ChangeFlags): readonly NodeChange[] {
  const removed = flags.remove === undefined ? [] : parseIds(flags.remove);
  const reweighted = flags.reweight === undefined ? [] : parseWeights(flags.reweight);
  const added = flags.add === undefined ? [] : parseNodes("--add", flags.add);
  return [
    ...removed.map((id): NodeChange => ({ type: "remove", id })),
    ...reweighted.map(({ id, weight }): NodeChange => ({ type: "reweight", id, weight })),
    ...added.map((node): NodeChange => ({ type: "add", node })),
  ];
}

function parseIds(list: string): readonly string[] {
  return list.split(",").map((id) => id.trim());
}

function parseWeights(list: string): readonly { readonly id: string; readonly weight: number }[] {
  return list.split(",").map((text) => {
    const match = /^([^=@]+)=([^=@]+)$/.exec(text.trim());
    const weight = Number(match?.[2]);
    if (match === null || Number.isNaN(weight)) {
      throw new CliFailure("usage", `Cannot read --reweight "${text}": it must be ID=WEIGHT`);
    }
    return { id: match[1] ?? "", weight };
  });
}
