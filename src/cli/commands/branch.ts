/** `althing branch create | list | show | env | reset | delete`. */

import path from "node:path";
import type { BranchInfo, NewBranch } from "../../api/branch-admin.ts";
import { branchRoutes } from "../../api/branches.ts";
import { branchCredentials } from "../../client/branches.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { isLoopback } from "../../wire/address.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { type Endpoints, endpointsOf } from "../endpoints.ts";
import { clusterHint } from "../invocation.ts";
import { showBytes, showTime } from "../show.ts";

type CreateFlags = ClientOptions & Omit<NewBranch, "at"> & { readonly at?: string };

/** A change may wait for an election. */
const TIMEOUT_MS = 30_000;

/** `?branch=` in the endpoints selects the data of other commands. Branches belong to the cluster. */
export function adminClient(
  context: CommandContext,
  options: ClientOptions,
  endpoints: Endpoints = endpointsOf(context, options),
): ApiClient {
  const credentials = { ...endpoints.credentials, branch: undefined };
  const timeoutMs = options.timeout ?? TIMEOUT_MS;
  return new ApiClient(endpoints.urls, { timeoutMs, signal: context.signal, credentials });
}

/** Digits alone are a timestamp of the cluster. */
const timeOf = (at: string | undefined): string | number | undefined => (/^\d+$/.test(at ?? "") ? Number(at) : at);

export async function create(context: CommandContext, branch: string, options: CreateFlags): Promise<void> {
  const { from, ttl, resumeRuns, resumeSchedules } = options;
  const files = options.files === false ? false : undefined; // otherwise as in the parent
  const request = { branch, from, at: timeOf(options.at), ttl, files, resumeRuns, resumeSchedules };
  const created = await adminClient(context, options).call(branchRoutes.create, request);
  const { output } = context;
  output.record(created);
  const expiry = created.expiresMs === null ? "" : `; it expires at ${showTime(created.expiresMs)} UTC`;
  output.line(`Created ${branch} from ${originOf(created)}${expiry}.`);
  output.note(`${clusterHint(`branch env ${branch}`)} prints its credentials`);
}

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { branches } = await adminClient(context, options).call(branchRoutes.list);
  output.record({ branches });
  if (branches.length === 0) return output.line("There are no branches.");
  output.table(
    ["NAME", "PARENT", "AGE", "EXPIRES IN", "OWN SPACE"],
    branches.map((one) => [
      one.name,
      one.parent,
      showSpan(Date.now() - one.createdMs),
      one.expiresMs === null ? "never" : showSpan(one.expiresMs - Date.now()),
      spaceOf(one),
    ]),
  );
}

export async function show(context: CommandContext, branch: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  const found = await adminClient(context, options).call(branchRoutes.show, { branch });
  output.record(found);
  const lines = {
    name: found.name,
    parent: originOf(found),
    created: `${showTime(found.createdMs)} UTC${found.owner === null ? "" : ` by ${found.owner}`}`,
    expires: found.expiresMs === null ? "never" : `${showTime(found.expiresMs)} UTC`,
    "own space": spaceOf(found),
    files: found.hasFiles ? "inherited" : "not inherited",
    runs: found.resumesRuns ? "resumed" : "inherited ones are paused",
    schedules: found.resumesSchedules ? "resumed" : "paused",
  };
  for (const [label, value] of Object.entries(lines)) output.line(`${label.padEnd(11)}${value}`);
}

/** The values are not quoted, so the lines suit `env`, `--env-file` and the files of CI systems. */
export async function env(context: CommandContext, branch: string, options: ClientOptions): Promise<void> {
  const endpoints = endpointsOf(context, options);
  const api = adminClient(context, options, endpoints);
  const secrets = await api.call(branchRoutes.credentials, { branch });
  const caFile = caFileOf(context, options, endpoints);
  // A local node uses TLS only for the administrator's token, with a CA that applications do not know.
  const isLocal = caFile === undefined && endpoints.credentials.ca !== undefined;
  const shown = (url: string): string =>
    isLocal && isLoopback(new URL(url).hostname) ? url.replace(/^https:/, "http:") : url;
  const credentials = branchCredentials(
    branch,
    { ...secrets, endpoint: shown(api.endpoint) },
    endpoints.urls.map(shown),
  );
  const { url, token, connectionString, endpoint, accessKey } = credentials;
  const hasCa = caFile !== undefined && endpoint.startsWith("https:");
  const variables = {
    ALTHING_URL: url,
    ALTHING_TOKEN: token,
    DATABASE_URL: hasCa ? `${connectionString}&sslrootcert=${encodeURIComponent(caFile)}` : connectionString,
    AWS_ENDPOINT_URL: endpoint,
    AWS_REGION: "us-east-1",
    AWS_ACCESS_KEY_ID: accessKey.id,
    AWS_SECRET_ACCESS_KEY: accessKey.secret,
    ...(hasCa && { ALTHING_CA_FILE: caFile, AWS_CA_BUNDLE: caFile }),
  };
  context.output.record(variables);
  for (const [name, value] of Object.entries(variables)) context.output.line(`${name}=${value}`);
}

function caFileOf(
  { env: variables }: CommandContext,
  options: ClientOptions,
  { profile }: Endpoints,
): string | undefined {
  const given = [options.caFile, variables["ALTHING_CA_FILE"], profile?.isDev === true ? undefined : profile?.caFile];
  const file = given.find((one) => one !== undefined && one !== "");
  return file === undefined ? undefined : path.resolve(file);
}

export async function reset(
  context: CommandContext,
  branch: string,
  options: ClientOptions & { readonly at?: string },
): Promise<void> {
  const found = await adminClient(context, options).call(branchRoutes.reset, { branch, at: timeOf(options.at) });
  context.output.record(found);
  context.output.line(`Reset ${branch} to ${originOf(found)}.`);
}

export async function remove(context: CommandContext, branch: string, options: ClientOptions): Promise<void> {
  await adminClient(context, options).call(branchRoutes.delete, { branch });
  context.output.record({ name: branch, deleted: true });
  context.output.line(`Deleted ${branch}.`);
}

const originOf = ({ parent, atMs }: BranchInfo): string => `${parent} as of ${showTime(atMs)} UTC`;

const spaceOf = ({ exclusiveBytes }: BranchInfo): string =>
  exclusiveBytes === null ? "unknown" : showBytes(exclusiveBytes);

const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
] as const;

function showSpan(ms: number): string {
  const [unit, size] = UNITS.find(([, one]) => ms >= 2 * one) ?? ["s", 1_000];
  return `${Math.max(0, Math.round(ms / size))} ${unit}`;
}
