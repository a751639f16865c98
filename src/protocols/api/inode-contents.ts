/**
 * `POST inodes/read` and `POST inodes/write`: the bytes of `InodeService`. `inode-wire.ts` describes their framing.
 *
 * A write is buffered, within `WRITE_BYTES_MAX` and the port's budget. A read is streamed, and aborted if it fails
 * halfway or if the caller's permission is revoked.
 */

import type { ServerResponse } from "node:http";
import { accountOf, type Principal } from "../../access/principal.ts";
import { parseRequest } from "../../api/fields.ts";
import { readRequest, writeRequest } from "../../api/inodes.ts";
import { AlthingError } from "../../base/errors.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import { Holding } from "../../base/ledger.ts";
import { type InodeService, WRITE_BYTES_MAX } from "../../fs/inodes/inode-service.ts";
import type { InodeCaller } from "../../fs/sessions/inode-caller.ts";
import type { NodeInodes } from "../../fs/sessions/node-inodes.ts";
import type { Observer } from "../../ports/observer.ts";
import { FOUND_HEADER, INODES_PATH, REQUEST_BYTES_MAX, unframeWrite } from "../../wire/inode-wire.ts";
import { type ClientBudget, SMALL_REQUEST_BYTES } from "../client-budget.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { respondJson } from "../http/respond.ts";
import { ResponseMemory } from "../http/response-memory.ts";
import { jsonOf, verified } from "./api.ts";
import { BINARY_HEADERS, failDownload, receiveApiBody, sendDownload } from "./api-body.ts";
import type { FileGuard } from "./file-guard.ts";
import { inodeCaller } from "./inode-guard.ts";

export interface InodeContentsOptions {
  readonly inodes: NodeInodes;
  readonly http: HttpAccess;
  readonly guard: FileGuard;
  readonly budget: ClientBudget;
  readonly observer: Observer;
  /** Releases the memory of a part that was read and sent. */
  readonly recycle: (part: Uint8Array) => void;
}

export class InodeContents {
  readonly #options: InodeContentsOptions;

  constructor(options: InodeContentsOptions) {
    this.#options = options;
  }

  /** False: the method is not POST. */
  serve(name: "read" | "write", response: ServerResponse): boolean {
    if (response.req.method !== "POST") return false;
    const { http, budget, observer } = this.#options;
    const path = `${INODES_PATH}${name}`;
    const fail = (error: unknown): void => {
      response.req.resume();
      failDownload(response, error, path, observer);
    };
    const bytesMax = REQUEST_BYTES_MAX + (name === "write" ? WRITE_BYTES_MAX : 0);
    http.authorize(response.req, "handler", `use ${path}`).then((principal) => {
      receiveApiBody(response, { bytesMax, budget, principal, what: "request" }, (body) => {
        this.#respond(name, principal, body, response).catch(fail);
      });
    }, fail);
    return true;
  }

  async #respond(
    name: "read" | "write",
    principal: Principal,
    receive: () => Uint8Array,
    response: ServerResponse,
  ): Promise<void> {
    const { inodes, http, guard } = this.#options;
    http.require(principal, "handler", `${name} a file`); // http-access/rule-first
    const body = verified(receive(), response.req.headers);
    const caller = inodeCaller(guard, response.req, principal);
    if (name === "write") await this.#write(inodes.as(caller), principal, body, response);
    else await this.#read(caller, principal, body, response);
  }

  async #write(service: InodeService, principal: Principal, body: Uint8Array, response: ServerResponse): Promise<void> {
    const { json, bytes } = unframeWrite(body);
    const request = parseRequest(writeRequest, jsonOf(json), "write the file");
    const declared = request.ranges.reduce((sum, { byteCount }) => sum + byteCount, 0);
    if (declared !== bytes.length) {
      const why = `its ranges have ${declared} bytes, and ${bytes.length} were sent; nothing was written`;
      throw new AlthingError("REQUEST_INVALID", `Cannot write the file: ${why}`);
    }
    const held = new Holding(this.#options.budget.pending, accountOf(principal));
    if (body.length > SMALL_REQUEST_BYTES) held.charge(body.length); // it stays in memory until it is durable
    try {
      respondJson(response, 200, `${JSON.stringify(await service.write(request, bytes))}\n`);
    } finally {
      held.close();
    }
    freeIfLarge(body); // not after a failure, because the write may still be running
  }

  async #read(caller: InodeCaller, principal: Principal, body: Uint8Array, response: ServerResponse): Promise<void> {
    const request = parseRequest(readRequest, jsonOf(body), "read the file");
    let checkedKey: string | undefined; // for a deleted file, its last name
    const authorize: InodeCaller["authorize"] = async (access) => {
      if (access.action === "read") checkedKey = access.key;
      return (await caller.authorize?.(access)) ?? [];
    };
    const service = this.#options.inodes.as(caller.authorize === undefined ? caller : { ...caller, authorize });
    const { bytes, ...found } = await service.read(request);
    const resource = { type: "bucket", name: request.bucket, prefix: checkedKey ?? found.path } as const;
    this.#options.http.abortOnRevocation(response, principal, [["read", resource]]);
    const headers = {
      ...BINARY_HEADERS,
      "content-length": Math.max(0, Math.min(request.to, found.attributes.size) - request.from),
      [FOUND_HEADER]: Buffer.from(JSON.stringify(found)).toString("base64"),
    };
    const memory = new ResponseMemory(this.#options.budget.transfers, accountOf(principal), response);
    await memory.reserveDownload(bytes, headers["content-length"]);
    await sendDownload(response, bytes, 200, headers, this.#options.recycle);
  }
}
