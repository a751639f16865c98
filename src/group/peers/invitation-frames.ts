/** The frames with which a member sends the cluster key to a node that has none. `enrolment.ts` decides when. */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import type { NodeId } from "../../base/ids.ts";
import { type ClusterKey, IDENTITY_BYTES, SECRET_BYTES } from "./cluster-key.ts";
import { COOKIE_BYTES } from "./hello.ts";

export interface Invite {
  readonly clusterId: number;
  readonly from: NodeId;
  readonly to: NodeId;
  /** Undefined: the cluster is being bootstrapped, and gets its key when every member is on hold. */
  readonly identity: Uint8Array | undefined;
  readonly cookie: Uint8Array;
}

/** The responses to an invitation. */
export type InviteResponse =
  /** The node has no key, and now accepts none from any other node. */
  | { readonly type: "held" }
  /** The node has a key already. */
  | { readonly type: "keyed"; readonly identity: Uint8Array };

const INVITE = 251;
const HELD = 250;
const WELCOME = 249;
const KEYED = 248;
const VERSION = 1;

export const isInvite = (frame: Uint8Array): boolean => frame[0] === INVITE;

export function encodeInvite(invite: Invite): Uint8Array {
  const { clusterId, from, to, identity, cookie } = invite;
  const out = new ByteWriter(96).u8(INVITE).u8(VERSION).u53(clusterId).varint(from).varint(to);
  out.u8(identity === undefined ? 0 : 1).raw(identity ?? new Uint8Array(IDENTITY_BYTES));
  return out.raw(cookie).finish();
}

/** This and the other readers throw `BytesError`. */
export function readInvite(frame: Uint8Array): Invite {
  const input = new ByteReader(frame, 1);
  if (input.u8() !== VERSION) throw new BytesError("an invitation of another version");
  const clusterId = input.u53();
  const [from, to] = [c.nodeId.read(input), c.nodeId.read(input)];
  const hasKey = input.u8() === 1;
  const identity = input.raw(IDENTITY_BYTES);
  const invite = { clusterId, from, to, identity: hasKey ? identity : undefined };
  return { ...invite, cookie: input.raw(COOKIE_BYTES) };
}

export function encodeInviteResponse(response: InviteResponse): Uint8Array {
  if (response.type === "keyed") return new ByteWriter(32).u8(KEYED).raw(response.identity).finish();
  return Uint8Array.of(HELD);
}

export function readInviteResponse(frame: Uint8Array): InviteResponse {
  const input = new ByteReader(frame);
  const kind = input.u8();
  if (kind === KEYED) return { type: "keyed", identity: input.raw(IDENTITY_BYTES) };
  if (kind !== HELD) throw new BytesError("not a response to an invitation");
  return { type: "held" };
}

export function encodeWelcome({ identity, secret }: ClusterKey): Uint8Array {
  return new ByteWriter(64).u8(WELCOME).raw(identity).raw(secret).finish();
}

/** The key is a copy, so the frame's memory may be reused. */
export function readWelcome(frame: Uint8Array): ClusterKey {
  const input = new ByteReader(frame);
  if (input.u8() !== WELCOME) throw new BytesError("not a welcome");
  return { identity: Uint8Array.from(input.raw(IDENTITY_BYTES)), secret: Uint8Array.from(input.raw(SECRET_BYTES)) };
}
