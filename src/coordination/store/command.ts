/** The commands in the meta group's log: a tag byte and a protobuf message, for clients the unchanged request. */
import { field, type Infer, message, repeatedNested } from "../../base/protobuf.ts";
import { Slab } from "../../base/slab.ts";
import type { DirectoryUpdate } from "../directory.ts";

/** Never change these numbers, because logs on disk contain them. */
export const CommandTag = {
  put: 1,
  deleteRange: 2,
  txn: 3,
  compact: 4,
  leaseGrant: 5,
  leaseRevoke: 6,
  /** `LeaseCheckpoints`. */
  leaseCheckpoint: 7,
  /** Expires a lease. A no-op in any term but the one that it carries. */
  leaseExpire: 8,
  alarm: 9,
  /** Chooses the id of a new member. */
  memberId: 10,
  /** Reserves timestamps for the leader. A no-op in any term but the one that it carries. */
  timestamps: 11,
  /** Applied once when a cluster is restored: skips the timestamps that the old cluster may have issued. */
  timestampsRestored: 12,
  /** An update of the directory. */
  directory: 13,
  /** `OwnedRequest`: a put or a transaction that can attach keys only to the leases of one user. */
  ownedPut: 14,
  ownedTxn: 15,
} as const;
export type CommandTag = (typeof CommandTag)[keyof typeof CommandTag];

/** `LeaseGrantRequest` with the owner, which a client cannot choose. */
export const LeaseGrant = message({ ttl: field(1, "int53"), id: field(2, "int64"), owner: field(3, "string") });
export type LeaseGrant = Infer<typeof LeaseGrant>;

/** `LeaseRevokeRequest` with the owner that the lease must have. Empty: any. */
export const LeaseRevoke = message({ id: field(1, "int64"), owner: field(2, "string") });
export type LeaseRevoke = Infer<typeof LeaseRevoke>;

/** An encoded request, with the owner that its leases must have. */
export const OwnedRequest = message({ request: field(1, "bytes"), owner: field(2, "string") });
export type OwnedRequest = Infer<typeof OwnedRequest>;

export const LeaseExpire = message({ id: field(1, "int64"), term: field(2, "uint53"), serial: field(3, "uint53") });
export type LeaseExpire = Infer<typeof LeaseExpire>;

const LeaseCheckpoint = message({ id: field(1, "int64"), remainingTtl: field(2, "int53"), serial: field(3, "uint53") });
export type LeaseCheckpoint = Infer<typeof LeaseCheckpoint>;

/** The remaining times of leases. A no-op in any term but `term`. */
export const LeaseCheckpoints = message({ term: field(1, "uint53"), checkpoints: repeatedNested(2, LeaseCheckpoint) });
export type LeaseCheckpoints = Infer<typeof LeaseCheckpoints>;

export const MemberIdRequest = message({ least: field(1, "uint53"), used: field(2, "uint53") });
export type MemberIdRequest = Infer<typeof MemberIdRequest>;

/** `upTo`: the last timestamp that the leader wants to reserve. */
export const TimestampReservation = message({
  term: field(1, "uint53"),
  upTo: field(2, "uint53"),
  isConfirmed: field(3, "bool"),
});
export type TimestampReservation = Infer<typeof TimestampReservation>;

/** `wallUs`: the clock of the machine that restores the cluster, in microseconds since 1970. */
export const TimestampsRestored = message({ wallUs: field(1, "uint53") });
export type TimestampsRestored = Infer<typeof TimestampsRestored>;

const DirectoryExpectation = message({ name: field(1, "string"), version: field(2, "uint53") });
const DirectoryChange = message({ name: field(1, "string"), isRemoved: field(2, "bool"), bytes: field(3, "bytes") });
const DirectoryCommand = message({
  expect: repeatedNested(1, DirectoryExpectation),
  changes: repeatedNested(2, DirectoryChange),
});

export function encodeDirectoryUpdate({ expect, changes }: DirectoryUpdate): Uint8Array {
  return command(CommandTag.directory, DirectoryCommand, {
    expect,
    changes: changes.map(({ name, bytes }) => ({ name, bytes, isRemoved: bytes === undefined })),
  });
}

/** `body` is the command without its tag. The bytes of the entries are views of it. Throws BytesError. */
export function decodeDirectoryUpdate(body: Uint8Array): DirectoryUpdate {
  const { expect, changes } = DirectoryCommand.decode(body);
  return {
    expect,
    changes: changes.map(({ name, bytes, isRemoved }) => ({ name, bytes: isRemoved ? undefined : bytes })),
  };
}

interface Encoder<In> {
  encode(value: In, headroom?: number): Uint8Array;
}

export function command<In>(tag: CommandTag, codec: Encoder<In>, request: In): Uint8Array {
  return tagged(tag, codec.encode(request, 1));
}

/** Writes the tag into a message that was encoded with one byte of headroom. */
export function tagged(tag: number, bytes: Uint8Array): Uint8Array {
  bytes[0] = tag;
  return bytes;
}

/** A slab for commands, which all have a similar lifetime: until their results arrive. */
const slab = new Slab();

/** The command that contains a request that is already encoded. */
export function commandOfBytes(tag: CommandTag, request: Uint8Array): Uint8Array {
  const bytes = slab.allocate(request.length + 1);
  bytes[0] = tag;
  bytes.set(request, 1);
  return bytes;
}
