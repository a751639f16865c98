import { term } from "../base/ids.ts";
import { ballotText } from "../consensus/paxos/ballot.ts";

/** Formats a term. With Paxos it is a ballot, written as `era.round.node`. */
export function showTerm(value: number, consensus: string): string {
  return consensus === "paxos" ? ballotText(term(value)) : String(value);
}
