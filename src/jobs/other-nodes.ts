/** Finds the cluster of a job. A job can outlive the node that the user named, so it also finds the other members. */
import { resolve } from "node:path";
import * as v from "valibot";
import { AlthingError } from "../base/errors.ts";
import { resolveConnection } from "../client/connection-settings.ts";
import type { Credentials } from "../client/credentials.ts";
import { endpointList, memberUrl, urlsOf } from "../client/endpoint-url.ts";
import { jsonOf } from "../client/http/response-error.ts";
import { HttpTransport } from "../client/http/transport.ts";
import type { RunJobOptions } from "./job-options.ts";

const IDLE_TIMEOUT_MS = 2_000;
const PROBE_TIMEOUT_MS = 2_000;
const memberList = v.object({ members: v.array(v.object({ clientURLs: v.optional(v.array(v.string()), []) })) });

/** Resolves the endpoints and credentials as `connect()` does, unless the caller has. Fails with CONFIG_INVALID. */
export async function findCluster(
  options: RunJobOptions & { readonly credentials?: Credentials; readonly cwd?: string },
): Promise<{ readonly urls: readonly string[]; readonly credentials: Credentials }> {
  const endpoints = options.endpoints === undefined ? undefined : endpointList(options.endpoints);
  const { ca, cert, key, token, accessKey, cwd = process.cwd() } = options;
  const profile = options.profile === undefined ? undefined : resolve(cwd, options.profile);
  const settings =
    options.credentials === undefined
      ? resolveConnection({ endpoints, profile, ca, cert, key, token, accessKey }, process.env, cwd)
      : { endpoints: endpoints ?? [], credentials: options.credentials };
  const { credentials } = settings;
  const urls = urlsOf(settings.endpoints);
  return { urls: await (urls.length === 1 ? withOtherNodes : respondingFirst)(urls, credentials), credentials };
}

/**
 * Rotates the endpoints so that they begin with one that responds. A job has several clients, also in its executors,
 * and each would otherwise wait for its own timeout on a suspended node.
 */
async function respondingFirst(endpoints: readonly string[], credentials: Credentials): Promise<readonly string[]> {
  const http = new HttpTransport({ credentials });
  try {
    for (const [at, url] of endpoints.entries()) {
      try {
        await http.send(url, { method: "GET", path: "/_althing/livez", timeoutMs: PROBE_TIMEOUT_MS });
        return [...endpoints.slice(at), ...endpoints.slice(0, at)];
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
      }
    }
    return endpoints; // code that needs the cluster reports the error
  } finally {
    http.close();
  }
}

/**
 * Returns the single endpoint. It is followed by those of the other members, but only if it is itself a member's
 * published address: behind a tunnel or proxy, the other addresses may lead to another cluster.
 */
async function withOtherNodes(endpoints: readonly string[], credentials: Credentials): Promise<readonly string[]> {
  const [url = ""] = endpoints;
  const http = new HttpTransport({ credentials, idleTimeoutMs: IDLE_TIMEOUT_MS });
  try {
    const request = { method: "POST", path: "/v3/cluster/member/list", body: Buffer.from("{}") };
    const response = v.safeParse(memberList, jsonOf(await http.send(url, request)));
    const members = response.success ? response.output.members : [];
    const all = members.flatMap(({ clientURLs }) => clientURLs).map((one) => memberUrl(url, one));
    return all.includes(url) ? [...new Set([url, ...all])] : endpoints;
  } catch (error) {
    if (error instanceof AlthingError) return endpoints; // code that needs the cluster reports the error
    throw error;
  } finally {
    http.close();
  }
}
