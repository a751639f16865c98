/** Receives the data of COPY FROM STDIN. */
import type { CopyInResult } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { ClientStream } from "./client-stream.ts";

/** COPY data is processed in chunks of this size, so that long messages do not block the event loop. */
const COPY_BYTES = 64 * 1024;

export async function receiveCopy(stream: ClientStream, result: CopyInResult): Promise<void> {
  for (;;) {
    const message = await stream.next();
    switch (message?.type) {
      case "copy-data":
        await write(stream.withNextData(message.bytes, COPY_BYTES), result);
        break;
      case "copy-done":
        return stream.writer.complete(await result.finish());
      case "copy-fail":
        return await result.fail(message.message);
      case undefined:
        return await result.fail("the client has disconnected");
      case "invalid":
        throw message.error;
      case "flush":
      case "sync":
        break; // drivers send them before they know that this is a COPY
      default:
        throw new SqlError("08P01", `unexpected message during COPY from stdin: ${message?.type ?? ""}`);
    }
  }
}

async function write(bytes: Uint8Array, result: CopyInResult): Promise<void> {
  for (let at = 0; at < bytes.length; at += COPY_BYTES) await result.write(bytes.subarray(at, at + COPY_BYTES));
}
