/** `althing member list | add | promote | remove | quorums | update`. */

import { existsSync } from "node:fs";
import path from "node:path";
import { cluster, maintenance } from "../../api/etcd.ts";
import { clusterRoutes } from "../../api/cluster.ts";
import { tabletRoutes } from "../../api/tablets.ts";
import { AlthingError } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { DEFAULT_DIRECTORY } from "../../client/client-profile.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { GrpcError } from "../../client/grpc/status.ts";
import { isRemoved } from "../../client/health/member-report.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { formatQuorums, parseQuorums } from "../../consensus/quorum/spec-text.ts";
import { etcdErrors } from "../../coordination/etcd-error.ts";
import type { MemberListResponse } from "../../coordination/messages.ts";
import { formatAddress } from "../../host/network/address.ts";
import { showTime } from "../../host/tls/certificate.ts";
import { isLoopback, parseAddress } from "../../wire/address.ts";
import { apiClient } from "../api-client.ts";
import { callFailure } from "../call-failure.ts";
import { CA_KEY_FILE, ClusterDirectory } from "../certs/cluster-directory.ts";
import { checkJoinToken, createJoinToken, type NewToken } from "../certs/join.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { memberColumns, memberJson, memberRow, peerUrl } from "../etcd/members.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { clusterHint, hint, hintDirectory } from "../invocation.ts";

interface TokenOptions extends ClientOptions {
  readonly altNames?: readonly string[];
  /** Milliseconds. */
  readonly expiresIn?: number;
}

const TOKEN_MS = 60 * 60 * 1_000;

interface MemberAddOptions extends TokenOptions {
  readonly peer: string;
  readonly learner?: boolean;
  readonly acceptor?: boolean;
  readonly quorums?: string;
  readonly cluster?: string;
}

interface MemberChangeOptions extends ClientOptions {
  readonly quorums?: string;
}

interface MemberUpdateOptions extends ClientOptions {
  readonly peer: string;
}

/** Needs no quorum. But the list of a removed node is outdated, so a linearizable call then tries the other nodes. */
async function listMembers(context: CommandContext, options: ClientOptions): Promise<MemberListResponse> {
  const client = await context.client(options);
  const call = { signal: context.signal };
  const linearizable = isRemoved(await client.unary(maintenance.status, {}, call));
  return await client.unary(cluster.list, { linearizable }, call);
}

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const response = await listMembers(context, options);
  const quorums = response.quorums === "" ? {} : { quorums: response.quorums };
  context.output.record({ members: response.members.map(memberJson), ...quorums });
  context.output.table(memberColumns, response.members.map(memberRow));
  if (quorums.quorums !== undefined) context.output.note(`Quorums: ${quorums.quorums}`);
}

export async function add(context: CommandContext, name: string, options: MemberAddOptions): Promise<void> {
  const { output } = context;
  const peer = peerUrl(options.peer);
  const directory = authorityOf(context, options, (options.altNames ?? options.expiresIn) !== undefined);
  if (directory !== undefined) checkJoinToken(directory, newToken({ id: 1n, peer }, options)); // any id will do
  const client = await context.client(options);
  const request = { peerUrls: [peer], isLearner: options.learner, isAcceptor: options.acceptor };
  const response = await client
    .unary(cluster.add, { ...request, ...quorumsField(options.quorums) }, { signal: context.signal })
    .catch(explained(`add the member ${name}`));
  const id = response.member?.id ?? 0n;
  output.line(formatMemberId(id));
  const created =
    directory &&
    (await tokenFor(context, directory, { id, peer }, options).catch((error: unknown) => {
      const next = `the member was added; ${clusterHint(`member token ${formatMemberId(id)}`)} creates its join token`;
      throw toFailure(error).with({ next });
    }));
  output.record({ member: response.member === undefined ? undefined : memberJson(response.member), ...created });
  const named = options.cluster ?? directory?.cluster ?? context.env["ALTHING_CLUSTER"];
  const known = await clusterName(response.header?.clusterId, named);
  const { consensus } = await client.unary(maintenance.status, {}, { signal: context.signal });
  const { profile } = endpointsOf(context, options);
  const isDev = profile?.isDev === true && profile.endpoints.includes(client.endpoint.replace(/^https:/, "http:"));
  // An acceptor stores no data, and other servers report no consensus engine.
  const shared = options.acceptor === true || consensus === "" ? NO_SETTINGS : await sharedSettings(context, options);
  const start = joinCommand({
    ...shared,
    devTokenFile: isDev ? profile.tokenFile : undefined,
    id,
    name,
    peer,
    cluster: known,
    consensus,
    dir: unusedDirectory(id),
    acceptor: options.acceptor === true,
    security: created !== undefined ? "token" : client.endpoint.startsWith("https:") ? "certificate" : "none",
  });
  // In the environment, because other users of the new machine can read the arguments of its processes.
  output.note(`Start it now: ${created === undefined ? "" : `ALTHING_JOIN_TOKEN=${created.token} `}${hint(start)}`);
  if (created !== undefined) output.note(`The token works once, until ${showTime(created.expiresAtMs)}`);
  if (known === undefined) {
    const wrong = named === undefined ? "" : `; it is not ${named}`;
    output.note(`Replace CLUSTER with the cluster's name, as given to the other nodes${wrong}`);
  }
  if (shared === undefined) {
    output.note("If the other nodes have --zone or --master-key-file, add these: their settings could not be read");
    return;
  }
  if (shared.zones.length > 0) output.note(`Replace ZONE with its zone; the others are in ${shared.zones.join(", ")}`);
  if (shared.hasMasterKey) output.note("Replace KEYS with the path of a copy of the other nodes' master key file");
}

/** Settings of the members that a new one needs too. */
interface SharedSettings {
  readonly zones: readonly string[];
  readonly hasMasterKey: boolean;
}

const NO_SETTINGS: SharedSettings = { zones: [], hasMasterKey: false };

/** Undefined: they are unknown, for example because the user lacks the permission `monitor`. */
async function sharedSettings(context: CommandContext, options: ClientOptions): Promise<SharedSettings | undefined> {
  const client = apiClient(context, options);
  try {
    const { nodes } = await client.call(tabletRoutes.nodes);
    const encryption = await client.call(clusterRoutes.encryption);
    return {
      zones: [...new Set(nodes.map(({ zone }) => zone))].filter((zone) => zone !== "").sort(),
      hasMasterKey: encryption.masterKey !== null || encryption.nodes.some(({ keys }) => keys.length > 0),
    };
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    return undefined;
  }
}

export async function token(context: CommandContext, id: bigint, options: TokenOptions): Promise<void> {
  const directory = authorityOf(context, options, true);
  const { members } = await listMembers(context, options);
  const peer = members.find((member) => member.id === id)?.peerUrls[0];
  if (directory === undefined || peer === undefined)
    throw new CliFailure("notFound", `Cannot create a token: there is no member ${formatMemberId(id)}`, {
      next: clusterHint("member list"),
    });
  checkJoinToken(directory, newToken({ id, peer }, options));
  const created = await tokenFor(context, directory, { id, peer }, options);
  context.output.record(created);
  context.output.line(created.token);
  context.output.note(
    `Start the node with it in ALTHING_JOIN_TOKEN. It works once, until ${showTime(created.expiresAtMs)}`,
  );
}

/** The directory of the profile, if it has the CA's key. */
function authorityOf(
  context: CommandContext,
  options: ClientOptions,
  isRequired: boolean,
): ClusterDirectory | undefined {
  const { profile } = endpointsOf(context, options);
  const directory = profile && new ClusterDirectory(profile.directory);
  if (directory?.hasAuthority === true) {
    directory.authority(); // an unusable key fails before the cluster is changed
    return directory;
  }
  if (!isRequired) return undefined;
  const next = `use --profile with the profile of ${hint("init")}`;
  throw new CliFailure("usage", `Cannot create a join token: it requires the CA's ${CA_KEY_FILE}`, { next });
}

interface TokenMember {
  readonly id: bigint;
  readonly peer: string;
}

function newToken({ id, peer }: TokenMember, { altNames, expiresIn = TOKEN_MS }: TokenOptions): NewToken {
  return { node: Number(id), host: parseAddress(peer.replace(/^https?:\/\//, "")).host, altNames, ttlMs: expiresIn };
}

async function tokenFor(
  context: CommandContext,
  directory: ClusterDirectory,
  member: TokenMember,
  options: TokenOptions,
): ReturnType<typeof createJoinToken> {
  return await createJoinToken(apiClient(context, options), directory, newToken(member, options));
}

/** The command that starts a member after `member add`. As everywhere, its public port is its peer port - 1. */
export function joinCommand(member: {
  readonly id: bigint;
  readonly name: string;
  /** The URL of the peer port. */
  readonly peer: string;
  readonly dir: string;
  /** Undefined if the user has to fill it in. */
  readonly cluster: string | undefined;
  /** Absent or empty: the default. Other servers report none. */
  readonly consensus?: string;
  readonly acceptor?: boolean;
  readonly zones?: readonly string[];
  readonly hasMasterKey?: boolean;
  /** The member joins a cluster of `althing dev`, whose clients send this token to every node, over TLS. */
  readonly devTokenFile?: string | undefined;
  /** How it gets a certificate. `none`: the cluster serves clients without TLS. */
  readonly security: "token" | "certificate" | "none";
}): string {
  const id = BigInt.asUintN(64, member.id).toString(); // decimal, as --id expects it
  const peer = member.peer.replace(/^https?:\/\//, "");
  const { host, port } = parseAddress(peer);
  const listen = formatAddress({ host, port: port > 1 ? port - 1 : port + 1 });
  return [
    "node --join",
    `--id ${id}`,
    `--name ${shellWord(member.name)}`,
    `--cluster ${member.cluster === undefined ? "CLUSTER" : shellWord(member.cluster)}`,
    ...((member.consensus ?? "") === "" || member.consensus === nodeDefaults.consensus
      ? []
      : [`--consensus ${member.consensus}`]),
    ...(member.acceptor === true ? ["--acceptor"] : []),
    ...((member.zones ?? []).length > 0 ? ["--zone ZONE"] : []),
    ...(member.hasMasterKey === true ? ["--master-key-file KEYS"] : []),
    `--dir ${shellWord(member.dir)}`,
    `--listen ${shellWord(listen)}`,
    `--peer-listen ${shellWord(peer)}`,
    ...(member.devTokenFile === undefined ? [] : [`--local-tls --admin-token-file ${shellWord(member.devTokenFile)}`]),
    ...(member.security === "token" || isLoopback(host) ? [] : ["--certs-dir CERTS"]),
    ...(member.security !== "none" || isLoopback(host) ? [] : ["--insecure"]),
  ].join(" ");
}

/** Finds a data directory that does not exist on this machine, because a new member must start empty. */
function unusedDirectory(id: bigint): string {
  const plain = `${DEFAULT_DIRECTORY}/node-${BigInt.asUintN(64, id)}`;
  let directory = plain;
  for (let n = 2; existsSync(path.join(hintDirectory(), directory)); n++) directory = `${plain}-${n}`;
  return directory;
}

/** Finds the cluster's name. The protocol carries only its hash, so this tries the likely names. */
async function clusterName(id: bigint | undefined, named: string | undefined): Promise<string | undefined> {
  const { clusterId } = await import("../../node/node-runtime.ts"); // imported late, because it loads the whole node
  return [named, nodeDefaults.cluster].find((name) => name !== undefined && BigInt(clusterId(name)) === id);
}

export async function promote(context: CommandContext, id: bigint, options: MemberChangeOptions): Promise<void> {
  const client = await context.client(options);
  await client
    .unary(cluster.promote, { id, ...quorumsField(options.quorums) }, { signal: context.signal })
    .catch(explained(`promote member ${formatMemberId(id)}`));
  done(context, id, "promoted");
}

interface MemberRemoveOptions extends MemberChangeOptions {
  readonly force?: boolean;
}

export async function remove(context: CommandContext, id: bigint, options: MemberRemoveOptions): Promise<void> {
  const client = await context.client(options);
  const { force = false } = options;
  await client
    .unary(cluster.remove, { id, force, ...quorumsField(options.quorums) }, { signal: context.signal })
    .catch(explained(`remove member ${formatMemberId(id)}`));
  done(context, id, "removed");
}

export async function quorums(context: CommandContext, spec: string, options: ClientOptions): Promise<void> {
  const requested = quorumsField(spec);
  const client = await context.client(options);
  await client.unary(cluster.update, { id: 0n, ...requested }, { signal: context.signal });
  context.output.record(requested);
  context.output.line(`quorums ${requested.quorums ?? ""}`);
}

/** Validates quorums before the request is sent, and returns their canonical notation. */
function quorumsField(spec: string | undefined): { readonly quorums?: string } {
  return spec === undefined ? {} : { quorums: formatQuorums(parseQuorums(spec)) };
}

export async function update(context: CommandContext, id: bigint, options: MemberUpdateOptions): Promise<void> {
  const client = await context.client(options);
  await client
    .unary(cluster.update, { id, peerUrls: [peerUrl(options.peer)] }, { signal: context.signal })
    .catch(explained(`update member ${formatMemberId(id)}`));
  done(context, id, "updated");
}

const reasons: ReadonlyMap<string, string> = new Map([
  [etcdErrors.MEMBER_NOT_FOUND.text, "the cluster has no such member; it may have been removed already"],
  [etcdErrors.PEER_URL_EXISTS.text, "a member has this peer address already"],
  [etcdErrors.MEMBER_NOT_LEARNER.text, "it is not a learner"],
  [etcdErrors.LEARNER_NOT_READY.text, "it has not caught up with the leader"],
]);

/** Replaces the fixed texts of etcd's protocol, which name neither the member nor the change. */
function explained(action: string): (error: unknown) => never {
  return (error) => {
    const reason = error instanceof GrpcError ? reasons.get(error.message) : undefined;
    if (reason === undefined) throw error;
    throw callFailure(error, []).with({ message: `Cannot ${action}: ${reason}; nothing was changed` });
  };
}

function done(context: CommandContext, id: bigint, what: "promoted" | "removed" | "updated"): void {
  context.output.record({ id: formatMemberId(id), [what]: true });
  context.output.line(`${what} ${formatMemberId(id)}`);
}
