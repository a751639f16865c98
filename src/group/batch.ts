/**
 * The body of a command entry in the log: one or more parts, each from one node. The proposing node encodes its part
 * once. The leader only concatenates parts, so the bytes reach every disk unchanged.
 */
import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import { type SessionId, sessionId } from "../base/ids.ts";
import { Slab } from "../base/slab.ts";

/** Consecutive commands of one session, numbered `first`, `first + 1`, … */
export interface CommandBatch {
  readonly type: "commands";
  readonly session: SessionId;
  readonly first: number;
  /** The client has the results of all commands below this number, so replicas may discard them. */
  readonly resultsBelow: number;
  readonly commands: readonly Uint8Array[];
}

/** A node opens a session. It recognises its own request by the nonce. */
export interface OpenSession {
  readonly type: "open-session";
  readonly nonce: number;
}

export type EntryPart = CommandBatch | OpenSession;

const TAG_COMMANDS = 1;
const TAG_OPEN = 2;
/** Small blocks, because an idle group retains its last parts, and so their blocks. */
const slab = new Slab(4 * 1024);

export function encodePart(part: EntryPart): Uint8Array {
  if (part.type === "open-session") return new ByteWriter(16).u8(TAG_OPEN).u53(part.nonce).finish();
  let size = 40;
  for (const command of part.commands) size += command.length + 5;
  const out = new ByteWriter(slab.allocate(size))
    .u8(TAG_COMMANDS)
    .varint(part.session)
    .varint(part.first)
    .varint(part.resultsBelow);
  out.varint(part.commands.length);
  for (const command of part.commands) out.bytes(command);
  return out.finish();
}

/** The commands are views of `body`, not copies. Throws `BytesError`. */
export function decodeParts(body: Uint8Array): readonly EntryPart[] {
  const input = new ByteReader(body);
  const parts: EntryPart[] = [];
  while (input.remaining > 0) parts.push(decodePart(input));
  return parts;
}

function decodePart(input: ByteReader): EntryPart {
  const tag = input.u8();
  if (tag === TAG_OPEN) return { type: "open-session", nonce: input.u53() };
  if (tag !== TAG_COMMANDS) throw new BytesError(`unknown part ${tag} of an entry`);
  const session = sessionId(input.varint());
  const first = input.varint();
  const resultsBelow = input.varint();
  const count = input.varint();
  if (count > input.remaining) throw new BytesError("more commands than bytes");
  const commands: Uint8Array[] = [];
  for (let i = 0; i < count; i++) commands.push(input.bytes());
  return { type: "commands", session, first, resultsBelow, commands };
}
