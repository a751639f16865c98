/** SQL between threads. */

import type { OpenOptions, SqlRequest, SqlResponse, SqlService } from "../client/sql/sql-service.ts";
import type { CallHandlers, PortCaller } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";

export const sqlCallNames = ["runSql", "openSql", "closeSql"] as const;
export type SqlCallName = (typeof sqlCallNames)[number];

/** The client side. */
export function sqlClient(port: PortCaller<SqlCallName>): SqlService {
  return {
    run: async (request, signal) =>
      decodeData<SqlResponse>(
        await port.call("runSql", encodeData(request), signal === undefined ? undefined : { signal }),
      ),
    open: async ({ isUrgent, enclosing } = {}) =>
      decodeData<number>(await port.call("openSql", encodeData({ isUrgent, enclosing }))),
    close: async (session) => void (await port.call("closeSql", encodeData(session))),
  };
}

/** The server side. */
export function sqlHandlers(service: SqlService): CallHandlers<SqlCallName> {
  return {
    runSql: (body, call) => {
      service.run(decodeData<SqlRequest>(body), call.options?.signal).then(encodeData).then(call.respond, call.fail);
    },
    openSql: (body, call) => {
      service.open(decodeData<OpenOptions>(body)).then(encodeData).then(call.respond, call.fail);
    },
    closeSql: (body, call) => {
      service
        .close(decodeData<number>(body))
        .then(() => encodeData(null))
        .then(call.respond, call.fail);
    },
  };
}
