/** Members of a cluster, as table rows and as JSON. */

import { splitAddress } from "../../base/split-address.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import type { Member } from "../../coordination/messages.ts";
import { CliFailure } from "../failure.ts";
import { type Cell, type Column, shrink } from "../table.ts";

export const memberColumns: readonly Column[] = ["ID", "NAME", "KIND", shrink("CLIENTS"), shrink("PEERS")];

const withoutScheme = (url: string): string => url.replace(/^https?:\/\//, "");

export function memberRow(member: Member): readonly Cell[] {
  const name = member.name === "" ? "(not started)" : member.name;
  // Peers always use TLS, so the scheme that etcd's API requires would be misleading.
  const peers = member.peerUrls.map(withoutScheme);
  return [formatMemberId(member.id), name, kindOf(member), member.clientUrls.join(","), peers.join(",")];
}

/** An acceptor without a vote is both a learner and an acceptor. */
function kindOf({ isLearner, isAcceptor, isDataOnly }: Member): string {
  if (isAcceptor) return isLearner ? "acceptor, no vote" : "acceptor";
  if (isDataOnly) return "data-only";
  return isLearner ? "learner" : "voter";
}

export function memberJson(member: Member): Readonly<Record<string, unknown>> {
  return {
    id: formatMemberId(member.id),
    name: member.name,
    learner: member.isLearner,
    ...(member.isDataOnly ? { dataOnly: true } : {}),
    ...(member.isAcceptor ? { acceptor: true } : {}),
    clientUrls: member.clientUrls,
    peerUrls: member.peerUrls,
  };
}

/** Takes `host:port` or a URL; returns the URL that the protocol needs. */
export function peerUrl(text: string): string {
  const address = splitAddress(withoutScheme(text));
  if (address === undefined) throw new CliFailure("usage", `Cannot use the peer address ${text}: it must be host:port`);
  if (address.host === "0.0.0.0" || address.host === "[::]") {
    const next = "give the address at which the other nodes reach this one";
    throw new CliFailure("usage", `Cannot use the peer address ${text}: it names no machine`, { next });
  }
  return text.includes("://") ? text : `http://${text}`;
}
