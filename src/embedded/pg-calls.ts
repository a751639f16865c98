/** Carries the connections of `node.pgConfig()` between threads. Each call starts with the connection's number. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { numberedBody, numberedHandler } from "./call-bodies.ts";
import type { CallHandlers, PortCaller } from "./call-port.ts";
import type { PgTransport } from "./pg-socket.ts";

export const pgCallNames = ["writePg", "readPg", "closePg"] as const;
export type PgCallName = (typeof pgCallNames)[number];

/** The client side. */
export function pgClient(port: PortCaller<PgCallName>): PgTransport {
  return {
    write: async (connection, bytes) => {
      await port.call("writePg", numberedBody(connection, bytes));
    },
    read: (connection) => port.call("readPg", numberedBody(connection)),
    // An ended thread has no connections
    close: (connection) => void port.call("closePg", numberedBody(connection)).catch(() => undefined),
  };
}

/** The server side. */
export function pgHandlers(transport: PgTransport): CallHandlers<PgCallName> {
  return {
    writePg: numberedHandler((id, call, bytes) => {
      transport.write(id, bytes).then(() => call.respond(EMPTY_BYTES), call.fail);
    }),
    readPg: numberedHandler((id, call) => void transport.read(id).then(call.respond, call.fail)),
    closePg: numberedHandler((id, call) => {
      transport.close(id);
      call.respond(EMPTY_BYTES);
    }),
  };
}
