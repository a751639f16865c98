/**
 * Branches between threads. A call in a branch is a call of `main` inside `inBranch`, with the number of the
 * application's object for that branch. Each such object has its own sessions, streams and transactions on the node.
 */
import type { BranchIdentity } from "../access/branch-name.ts";
import type { BranchAdmin } from "../api/branch-admin.ts";
import { assert } from "../base/assert.ts";
import * as c from "../base/codec.ts";
import { AlthingError } from "../base/errors.ts";
import type { CallOptions } from "../group/handle.ts";
import { dataHandler } from "./call-bodies.ts";
import type { CallHandlers, PortCaller } from "./call-port.ts";
import { encodeData } from "./error-wire.ts";

export const branchCallNames = ["branchAdmin", "inBranch", "closeBranch"] as const;
export type BranchCallName = (typeof branchCallNames)[number];

/** A method call as plain data. */
export interface AdminCall {
  readonly name: keyof BranchAdmin;
  readonly args: readonly unknown[];
}

/** `options` can only keep a call from starting (start-gate/cancelled-stays-undone). */
export type SendAdminCall = (call: AdminCall, options: CallOptions) => Promise<unknown>;

const inBranch = c.struct<{ handle: number; branch: BranchIdentity; call: string; body: Uint8Array }>({
  handle: c.varint,
  branch: c.struct<BranchIdentity>({ name: c.text, generation: c.text }),
  call: c.text,
  body: c.rest,
});

// Client side

export function adminOver(send: SendAdminCall, signal: AbortSignal | undefined): BranchAdmin {
  const method =
    <Name extends keyof BranchAdmin>(name: Name) =>
    (...args: Parameters<BranchAdmin[Name]>) =>
      send({ name, args }, signal === undefined ? {} : { signal }) as ReturnType<BranchAdmin[Name]>; // by its name
  return {
    ...{ list: method("list"), show: method("show"), create: method("create") },
    ...{ reset: method("reset"), delete: method("delete"), credentials: method("credentials"), diff: method("diff") },
  };
}

let lastHandle = 0;

export class BranchPort<Name extends string> implements PortCaller<Name> {
  readonly #port: PortCaller<BranchCallName>;
  readonly #branch: BranchIdentity;
  readonly #handle = ++lastHandle;
  #isClosed = false;

  constructor(port: PortCaller<BranchCallName>, branch: BranchIdentity) {
    this.#port = port;
    this.#branch = branch;
  }

  readonly call: PortCaller<Name>["call"] = (call, body, options) => {
    if (this.#isClosed) return Promise.reject(branchClosed(this.#branch.name));
    const wrapped = { handle: this.#handle, branch: this.#branch, call, body };
    return this.#port.call("inBranch", inBranch.encodeSized(wrapped, 128 + body.length), options);
  };

  /** Rolls back its transactions. Never fails: a node that has ended holds nothing. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#port.call("closeBranch", encodeData(this.#handle)).catch(() => undefined);
  }
}

const branchClosed = (branch: string): AlthingError =>
  new AlthingError("CLOSED", `Cannot use the branch ${branch}: close() or delete() was called`);

// Server side

export async function callBranchAdmin(admin: BranchAdmin, { name, args }: AdminCall): Promise<unknown> {
  return await Reflect.apply(admin[name], admin, args);
}

/** The calls of one caller in one keyspace. */
export interface ServedCalls<Name extends string> {
  readonly handlers: CallHandlers<Name>;
  /** Before the node closes. Running statements finish. */
  end(): Promise<void>;
  /** The caller is gone, and the node continues. */
  abandon(): Promise<void>;
}

export function serveBranches(
  admin: BranchAdmin,
  serve: (branch: BranchIdentity) => ServedCalls<string>,
): ServedCalls<BranchCallName> {
  const handles = new Map<number, ServedCalls<string>>();
  const each = (method: "end" | "abandon") => async (): Promise<void> => {
    await Promise.all([...handles.values()].map((served) => served[method]()));
  };
  const handlers: CallHandlers<BranchCallName> = {
    branchAdmin: dataHandler((call: AdminCall) => callBranchAdmin(admin, call)),
    inBranch: (bytes, served) => {
      const { handle, branch, call, body } = inBranch.decode(bytes);
      const handler = handles.getOrInsertComputed(handle, () => serve(branch)).handlers[call];
      assert(handler !== undefined, "a branch has the call", { call });
      handler(body, served);
    },
    closeBranch: dataHandler(async (handle: number) => {
      const served = handles.get(handle);
      handles.delete(handle);
      await served?.abandon();
    }),
  };
  return { handlers, end: each("end"), abandon: each("abandon") };
}
