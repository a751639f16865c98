/** The call with which a backup gives work to a node. A message without a request wakes the node's job runner. */
import type { JobError } from "../../api/backups.ts";
import * as c from "../../base/codec.ts";
import { CallService } from "../../group/peers/node-calls.ts";
import { defineCall, type TypedCall } from "../../group/peers/typed-call.ts";
import type { WorkRequest, WorkResult } from "./backup-worker.ts";

/** Errors are part of the response, so that they keep their advice. */
export type WorkResponse = WorkResult | { readonly error: JobError };

export const workCall: TypedCall<WorkRequest | undefined, WorkResponse | undefined> = defineCall(
  CallService.backups,
  c.trailing(c.json<WorkRequest>()),
  c.trailing(c.json<WorkResponse>()),
);
