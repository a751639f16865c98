/**
 * The requests that `althing dev` sends with the administrator's token. They use TLS, because another user may listen
 * on the port of a node that has exited. If one fails, everything else works, so it only prints a note.
 */
import { consoleTokenRoutes } from "../../api/console-token.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { guestPasswordOf } from "../../server/guests.ts";
import type { CommandContext } from "../context.ts";
import { toFailure } from "../failure.ts";
import type { ProfileNode } from "../profile.ts";
import { type Credentials, firstUserKey } from "./first-user.ts";
import { type ClusterPlan, endpointOf, secureEndpointOf } from "./plan.ts";

export interface S3Access extends Credentials {
  readonly endpoint: string;
  readonly region: string;
}

/** The cluster already has a leader, so a request takes milliseconds unless a disk is full. */
const REQUEST_MS = 10_000;

export class Administrator {
  readonly #context: CommandContext;
  readonly #plan: ClusterPlan;
  readonly #credentials: { readonly token: string; readonly ca: string };

  constructor(
    context: CommandContext,
    plan: ClusterPlan,
    credentials: { readonly token: string; readonly ca: string },
  ) {
    this.#context = context;
    this.#plan = plan;
    this.#credentials = credentials;
  }

  get guestPassword(): string {
    return guestPasswordOf(this.#credentials.token);
  }

  /** The access key of the first user. */
  s3Access(): Promise<S3Access | undefined> {
    const { nodes, directory } = this.#plan;
    const [endpoint = ""] = nodes.map(endpointOf);
    return this.#attempt(nodes, "There is no access key for S3", async (client) => ({
      endpoint,
      ...(await firstUserKey(client, directory)),
      region: "us-east-1",
    }));
  }

  /** A token that only this node accepts, until it exits (design/security.md#browsers). */
  consoleToken(node: ProfileNode): Promise<string | undefined> {
    return this.#attempt([node], "The console's link has no token", async (client) => {
      return (await client.call(consoleTokenRoutes.issue)).token;
    });
  }

  async #attempt<T>(
    nodes: readonly ProfileNode[],
    consequence: string,
    work: (client: ApiClient) => Promise<T>,
  ): Promise<T | undefined> {
    const { output, signal } = this.#context;
    const endpoints = nodes.map(secureEndpointOf);
    try {
      return await work(new ApiClient(endpoints, { timeoutMs: REQUEST_MS, signal, credentials: this.#credentials }));
    } catch (error) {
      if (!signal.aborted) output.note(`${consequence}: ${toFailure(error).line}`);
      return undefined;
    }
  }
}
