/**
 * Queries every member, and every endpoint that the user gave. A removed node that is still running is in no member
 * list, so only its endpoint leads to it.
 */
import type { Member } from "../../coordination/messages.ts";
import { cluster, maintenance } from "../../client/etcd/api.ts";
import { CliFailure } from "../failure.ts";
import { callTrouble } from "../call-failure.ts";
import { GrpcClient } from "../../client/grpc/client.ts";
import { GrpcError } from "../../client/grpc/status.ts";
import { isRemoved, type MemberReport } from "../../client/health/member-report.ts";

interface MemberList {
  readonly members: readonly Member[];
  /** The member that returned this list. */
  readonly toldBy: bigint;
}

export interface SurveyOptions {
  /** The time limit for each node. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Returns the members in list order, then the non-members. Fails if no endpoint responds. */
export async function survey(client: GrpcClient, options: SurveyOptions): Promise<readonly MemberReport[]> {
  const told = await membersOf(client, options.signal);
  const reports = await askAll(told.members, client.endpoints, options);
  const teller = reports.find(({ member }) => member.id === told.toldBy);
  if (!isRemoved(teller?.status)) return reports;
  // A removed node gets no further changes, so its member list is out of date.
  const better = reports.find(({ status }) => status !== undefined && status.leader !== 0n && !isRemoved(status));
  if (better === undefined) return reports;
  const other = new GrpcClient(better.member.clientUrls, options);
  try {
    const { members } = await membersOf(other, options.signal);
    return await askAll(members, [...client.endpoints, ...(teller?.member.clientUrls ?? [])], options);
  } catch (error) {
    if (!(error instanceof GrpcError) || options.signal.aborted) throw error;
    return reports; // it has stopped since its last response
  } finally {
    other.close();
  }
}

/** Any node returns the members, even one without a leader if the server allows such reads. */
async function membersOf(client: GrpcClient, signal: AbortSignal): Promise<MemberList> {
  const answer = await client.unary(cluster.memberList, { linearizable: false }, { signal });
  if (answer.members.length === 0)
    throw new CliFailure("unhealthy", `Cannot show the status: ${client.endpoint} knows no members`);
  return { members: answer.members, toldBy: answer.header?.memberId ?? 0n };
}

async function askAll(
  members: readonly Member[],
  endpoints: readonly string[],
  options: SurveyOptions,
): Promise<readonly MemberReport[]> {
  const known = new Set(members.flatMap((member) => member.clientUrls));
  const others = [...new Set(endpoints)].filter((endpoint) => !known.has(endpoint));
  const [reports, found] = await Promise.all([
    Promise.all(members.map((member) => ask(member, options))),
    Promise.all(others.map((endpoint) => askOther(endpoint, options))),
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

async function ask(member: Member, options: SurveyOptions): Promise<MemberReport> {
  if (member.clientUrls.length === 0) return { member, status: undefined, trouble: "it was never started" };
  const client = new GrpcClient(member.clientUrls, options);
  try {
    const status = await client.unary(maintenance.status, {}, options);
    return { member, status, trouble: undefined };
  } catch (error) {
    return { member, status: undefined, trouble: callTrouble(error) };
  } finally {
    client.close();
  }
}

/** Returns undefined if the endpoint does not respond. */
async function askOther(endpoint: string, options: SurveyOptions): Promise<MemberReport | undefined> {
  const client = new GrpcClient([endpoint], options);
  try {
    const status = await client.unary(maintenance.status, {}, options);
    const id = status.header?.memberId ?? 0n;
    const { members } = await client.unary(cluster.memberList, { linearizable: false }, options);
    const self = members.find((member) => member.id === id); // its own list may not show its removal yet
    const member = {
      id,
      name: self?.name ?? "",
      peerUrls: self?.peerUrls ?? [],
      clientUrls: [endpoint],
      isLearner: false,
      isAcceptor: self?.isAcceptor ?? false,
    };
    return { member, status, trouble: undefined, isOutsider: true };
  } catch (error) {
    if (options.signal.aborted || !(error instanceof GrpcError)) throw error;
    return undefined;
  } finally {
    client.close();
  }
}
