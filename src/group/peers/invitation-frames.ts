/** The frames with which a member sends the cluster key to a node that has none. `enrolment.ts` decides when. */
import { ByteReader, BytesError } from "../../base/bytes.ts";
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

export type InvitationFrame =
  | { readonly type: "invite"; readonly invite: Invite }
  /** A response: the node has no key, and now accepts none from any other node. */
  | { readonly type: "held" }
  /** A response: the node has a key already. */
  | { readonly type: "keyed"; readonly identity: Uint8Array }
  | { readonly type: "welcome"; readonly key: ClusterKey };

const KEYED = 248;
const INVITE = 251;
const VERSION = 1;

/** A copy, so the frame's memory may be reused. */
const copied = (length: number): c.Codec<Uint8Array> =>
  c.fixed(length).map(
    (bytes) => bytes,
    (bytes) => Uint8Array.from(bytes),
  );
const identity = copied(IDENTITY_BYTES);
const invite = c.struct<Invite>({
  clusterId: c.u53,
  from: c.nodeId,
  to: c.nodeId,
  identity: c.pair(c.flag, identity).map<Uint8Array | undefined>(
    (bytes) => [bytes !== undefined, bytes ?? new Uint8Array(IDENTITY_BYTES)],
    ([hasKey, bytes]) => (hasKey ? bytes : undefined),
  ),
  cookie: c.fixed(COOKIE_BYTES),
});

export const invitationFrame: c.Codec<InvitationFrame> = c.union<InvitationFrame>(
  {
    keyed: { identity },
    welcome: { key: c.struct<ClusterKey>({ identity, secret: copied(SECRET_BYTES) }) },
    held: {},
    invite: { invite: c.versioned(VERSION, invite) },
  },
  KEYED,
);

export const isInvite = (frame: Uint8Array): boolean => frame[0] === INVITE;

/** Throws `BytesError`, also for a frame of another type. Later builds may append to a frame. */
export function readFrame<Type extends InvitationFrame["type"]>(
  bytes: Uint8Array,
  ...expected: readonly Type[]
): c.Variant<InvitationFrame, Type> {
  const frame = invitationFrame.read(new ByteReader(bytes));
  if (expected.some((type) => type === frame.type)) return frame as c.Variant<InvitationFrame, Type>;
  throw new BytesError(`an unexpected frame of an invitation: ${frame.type}`);
}
