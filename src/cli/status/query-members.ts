/** Queries every member and every given endpoint: a removed node that still runs is in no member list. */

import { cluster, maintenance } from "../../api/etcd.ts";
import type { Credentials } from "../../client/credentials.ts";
import { memberUrl } from "../../client/endpoint-url.ts";
import { GrpcClient } from "../../client/grpc/client.ts";
import { GrpcError } from "../../client/grpc/status.ts";
import { isRemoved, type MemberReport } from "../../client/health/member-report.ts";
import { etcdErrors } from "../../coordination/etcd-error.ts";
import type { Member } from "../../coordination/messages.ts";
import { failureReason } from "../call-failure.ts";
import { CliFailure } from "../failure.ts";

interface MemberList {
  readonly members: readonly Member[];
  /** The member that returned this list. */
  readonly reportedBy: bigint;
}

export interface QueryOptions {
  /** The time limit for each node. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly credentials?: Credentials | undefined;
}

/** Returns the members in list order, then the non-members. Fails if no endpoint responds. */
export async function queryMembers(client: GrpcClient, options: QueryOptions): Promise<readonly MemberReport[]> {
  const list = await membersOf(client, options.signal);
  const reports = await queryAll(list.members, client.endpoints, options);
  const reporter = reports.find(({ member }) => member.id === list.reportedBy);
  if (!isRemoved(reporter?.status)) return reports;
  // A removed node gets no further changes, so its member list is out of date.
  const better = reports.find(({ status }) => status !== undefined && status.leader !== 0n && !isRemoved(status));
  if (better === undefined) return reports;
  const other = new GrpcClient(better.member.clientUrls, options);
  try {
    const { members } = await membersOf(other, options.signal);
    return await queryAll(members, [...client.endpoints, ...(reporter?.member.clientUrls ?? [])], options);
  } catch (error) {
    if (!(error instanceof GrpcError) || options.signal.aborted) throw error;
    return reports; // it has stopped since its last response
  } finally {
    other.close();
  }
}

/** Any node returns the members, even one without a leader if the server allows such reads. */
async function membersOf(client: GrpcClient, signal: AbortSignal): Promise<MemberList> {
  const response = await client.unary(cluster.list, { linearizable: false }, { signal }).catch((error: unknown) => {
    // A node needs a leader to check a user that it does not know, such as the administrator of a new cluster.
    if (!(error instanceof GrpcError) || error.message !== etcdErrors.NO_LEADER.text) throw error;
    const next =
      "start the missing nodes, and check their peer ports and logs; a new cluster needs all of its initial nodes";
    const message = `Cannot list the members at ${client.endpoint}: ${failureReason(error)}`;
    throw new CliFailure("unhealthy", message, { next, cause: error });
  });
  if (response.members.length === 0)
    throw new CliFailure("unhealthy", `Cannot show the status: ${client.endpoint} knows no members`);
  const secured = (url: string): string => memberUrl(client.endpoint, url);
  const reportedBy = response.header?.memberId ?? 0n;
  // An embedded node on a free port announces no URL.
  const urlsOf = ({ id, clientUrls }: Member): string[] =>
    clientUrls.length === 0 && id === reportedBy ? [client.endpoint] : clientUrls.map(secured);
  return { members: response.members.map((member) => ({ ...member, clientUrls: urlsOf(member) })), reportedBy };
}

async function queryAll(
  members: readonly Member[],
  endpoints: readonly string[],
  options: QueryOptions,
): Promise<readonly MemberReport[]> {
  const known = new Set(members.flatMap((member) => member.clientUrls));
  const others = [...new Set(endpoints)].filter((endpoint) => !known.has(endpoint));
  const [reports, found] = await Promise.all([
    Promise.all(members.map((member) => query(member, options))),
    Promise.all(others.map((endpoint) => queryEndpoint(endpoint, options))),
  ]);
  // An endpoint may be another address of a member, and two endpoints may be one node.
  const ids = new Set(members.map((member) => member.id));
  const outsiders = found.filter((report) => {
    if (report === undefined || ids.has(report.member.id)) return false;
    ids.add(report.member.id);
    return true;
  });
  return [...reports, ...outsiders.filter((report) => report !== undefined)];
}

async function query(member: Member, options: QueryOptions): Promise<MemberReport> {
  if (member.clientUrls.length === 0) return { member, status: undefined, unreachableReason: "it was never started" };
  const client = new GrpcClient(member.clientUrls, options);
  try {
    const status = await client.unary(maintenance.status, {}, options);
    return { member, status, unreachableReason: undefined };
  } catch (error) {
    return { member, status: undefined, unreachableReason: failureReason(error) };
  } finally {
    client.close();
  }
}

/** Returns undefined if the endpoint does not respond. */
async function queryEndpoint(endpoint: string, options: QueryOptions): Promise<MemberReport | undefined> {
  const client = new GrpcClient([endpoint], options);
  try {
    const status = await client.unary(maintenance.status, {}, options);
    const id = status.header?.memberId ?? 0n;
    const { members } = await client.unary(cluster.list, { linearizable: false }, options);
    const self = members.find((member) => member.id === id); // its own list may not show its removal yet
    const member = {
      id,
      name: self?.name ?? "",
      peerUrls: self?.peerUrls ?? [],
      clientUrls: [endpoint],
      isLearner: false,
      isDataOnly: false,
      isAcceptor: self?.isAcceptor ?? false,
    };
    return { member, status, unreachableReason: undefined, isNonMember: true };
  } catch (error) {
    if (options.signal.aborted || !(error instanceof GrpcError)) throw error;
    return undefined;
  } finally {
    client.close();
  }
}
