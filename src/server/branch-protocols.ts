/**
 * Serves the clients whose credentials name a branch, with handlers that are built for that branch on first use.
 *
 * branch-protocols/listed-only. Such a client reaches only the handlers that `protocols.ts` lists for a branch. Every
 *     other path of the API is denied here, so a new route is closed to branches until it is added there.
 */
import type { ServerResponse } from "node:http";
import type { Authenticator } from "../access/authenticator.ts";
import { GENERATION_HEADER } from "../access/branch-name.ts";
import { AlthingError } from "../base/errors.ts";
import { MAIN_NAME } from "../node/branches/branch.ts";
import type { Observer } from "../ports/observer.ts";
import { apiFailure, respondFailure } from "../protocols/http/api-error.ts";
import type { S3Service } from "../protocols/s3/s3-service.ts";
import type { SqlServer } from "../sql/contract/sql-session.ts";
import type { BranchServices } from "./branch-services.ts";
import type { DrainStage } from "./client-drain.ts";
import type { OpenBranches } from "./open-branches.ts";
import { mountsOf, type Protocol } from "./protocol-router.ts";

export interface ProtocolsOfBranch {
  readonly authenticator: Authenticator;
  readonly sql: SqlServer;
  readonly s3: S3Service;
  readonly http: readonly Protocol[];
}

type Served = ProtocolsOfBranch & { readonly mounts: ReturnType<typeof mountsOf> };

export class BranchProtocols {
  readonly #branches: OpenBranches;
  readonly #build: (services: BranchServices) => ProtocolsOfBranch;
  readonly #served = new Map<BranchServices, Served>();
  readonly #stages: DrainStage[] = [];
  #isClosed = false;

  constructor(branches: OpenBranches, build: (services: BranchServices) => ProtocolsOfBranch) {
    this.#branches = branches;
    this.#build = build;
  }

  /** Fails as `OpenBranches.open` does. `main` has no suffix. */
  async open(name: string, generation?: string): Promise<Served> {
    if (name === MAIN_NAME) {
      const why = "credentials reach main without a suffix; remove ~main";
      throw new AlthingError("NOT_FOUND", `Cannot use the branch main: ${why}`, {
        details: { reason: "no-such-branch" },
      });
    }
    for (;;) {
      const services = await this.#branches.open(name, generation);
      if (this.#isClosed) throw new AlthingError("CLOSED", `Cannot use the branch ${name}: the node is closing`);
      if (!services.keyspace.ended.aborted) return this.#served.get(services) ?? this.#add(services);
    }
  }

  /** As `open`, after this node has caught up. For a session, which would otherwise end at once after a reset. */
  async find(name: string, generation?: string): Promise<Served> {
    await this.#branches.refresh();
    return await this.open(name, generation);
  }

  #add(services: BranchServices): Served {
    const protocols = this.#build(services);
    const served = { ...protocols, mounts: mountsOf(protocols.http) };
    this.#served.set(services, served);
    services.keyspace.ended.addEventListener("abort", () => this.#remove(services), { once: true });
    for (const stage of this.#stages) for (const protocol of served.http) protocol.drain?.(stage);
    return served;
  }

  #remove(services: BranchServices): void {
    for (const protocol of this.#served.get(services)?.http ?? []) void protocol.close?.();
    this.#served.delete(services);
  }

  api(observer: Observer): Protocol {
    return {
      inBranch: (name, path, response) =>
        void this.#serve(name, path, response).catch((error: unknown) => {
          response.req.resume();
          respondFailure(response, apiFailure(error, path, observer));
        }),
      drain: (stage) => {
        if (!this.#stages.includes(stage)) this.#stages.push(stage);
        for (const { http } of this.#served.values()) for (const protocol of http) protocol.drain?.(stage);
      },
      close: () => {
        this.#isClosed = true;
        for (const services of this.#served.keys()) this.#remove(services);
      },
    };
  }

  /** branch-protocols/listed-only */
  async #serve(name: string, path: string, response: ServerResponse): Promise<void> {
    const { mounts } = await this.open(name, response.req.headers[GENERATION_HEADER]?.toString());
    if (response.headersSent || response.destroyed) return; // the request has timed out, or its client has left
    if (mounts.some(([prefix, mount]) => path.startsWith(prefix) && mount(path, response.req, response))) return;
    const next = "jobs and administration need the cluster's credentials, and then act on main";
    const why = `a branch has only SQL, files, transactions and sagas; ${next}`;
    throw new AlthingError("ACCESS_DENIED", `Cannot use ${path.slice(0, 256)} in the branch ${name}: ${why}`);
  }
}
