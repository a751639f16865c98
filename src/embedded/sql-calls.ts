/** SQL between threads. */
import type { Caller, CallHandlers } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";
import type { SqlAnswer, SqlRequest, SqlService } from "../client/sql/sql-service.ts";

export const sqlCallNames = ["runSql", "openSql", "closeSql"] as const;
export type SqlCallName = (typeof sqlCallNames)[number];

/** The application's half. */
export function sqlClient(port: Caller<SqlCallName>): SqlService {
  return {
    run: async (request) => decodeData<SqlAnswer>(await port.call("runSql", encodeData(request))),
    open: async () => decodeData<number>(await port.call("openSql", encodeData(null))),
    close: async (session) => void (await port.call("closeSql", encodeData(session))),
  };
}

/** The node's half. */
export function sqlHandlers(service: SqlService): CallHandlers<SqlCallName> {
  return {
    runSql: (body, call) => {
      service.run(decodeData<SqlRequest>(body)).then(encodeData).then(call.answer, call.fail);
    },
    openSql: (_, call) => {
      service.open().then(encodeData).then(call.answer, call.fail);
    },
    closeSql: (body, call) => {
      service
        .close(decodeData<number>(body))
        .then(() => encodeData(null))
        .then(call.answer, call.fail);
    },
  };
}
