/** SQL between threads. The data of a COPY travels in calls of its own, while the statement's call is open. */

import { EMPTY_BYTES } from "../base/bytes.ts";
import { ChunkPipe } from "../client/sql/chunk-pipe.ts";
import type { CopyData, OpenOptions, SqlRequest, SqlResponse, SqlService } from "../client/sql/sql-service.ts";
import { cancelledByUser } from "../sql/sql-error.ts";
import { dataHandler, numberedBody, numberedHandler } from "./call-bodies.ts";
import type { CallHandlers, PortCaller } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";

/** An empty chunk ends the data of a COPY. */
export const sqlCallNames = ["runSql", "openSql", "closeSql", "copy", "writeCopy", "readCopy", "failCopy"] as const;
export type SqlCallName = (typeof sqlCallNames)[number];

interface CopyCall {
  readonly id: number;
  readonly isFromCaller: boolean;
  readonly request: SqlRequest;
}

/** The client side. */
export function sqlClient(port: PortCaller<SqlCallName>): SqlService {
  let copies = 0;
  return {
    run: async (request, signal) =>
      decodeData<SqlResponse>(
        await (request.copy === undefined
          ? port.call("runSql", encodeData(request), signal === undefined ? undefined : { signal })
          : runCopy(port, ++copies, request, request.copy, signal)),
      ),
    open: async ({ isUrgent, enclosing } = {}) =>
      decodeData<number>(await port.call("openSql", encodeData({ isUrgent, enclosing }))),
    close: async (session) => {
      await port.call("closeSql", encodeData(session));
    },
  };
}

async function runCopy(
  port: PortCaller<SqlCallName>,
  id: number,
  request: SqlRequest,
  { read, write }: CopyData,
  signal: AbortSignal | undefined,
): Promise<Uint8Array> {
  const send = (name: SqlCallName, chunk?: Uint8Array): Promise<Uint8Array> => port.call(name, numberedBody(id, chunk));
  const pump = async (): Promise<void> => {
    for (let isOpen = true; isOpen;) {
      const chunk = read === undefined ? await send("readCopy") : ((await read()) ?? EMPTY_BYTES);
      isOpen = chunk.length > 0;
      if (read !== undefined) await send("writeCopy", chunk);
      else if (isOpen) await write?.(chunk);
    }
  };
  const call: CopyCall = { id, isFromCaller: read !== undefined, request: { ...request, copy: undefined } };
  const running = port.call("copy", encodeData(call), signal === undefined ? undefined : { signal });
  const pumped = pump();
  pumped.catch(() => send("failCopy")).catch(() => undefined); // the statement fails too
  const response = await running;
  if (read === undefined) await pumped;
  return response;
}

/** The server side. */
export function sqlHandlers(service: SqlService): CallHandlers<SqlCallName> {
  const pipes = new Map<number, ChunkPipe>();
  return {
    runSql: dataHandler((request: SqlRequest, options) => service.run(request, options?.signal)),
    openSql: dataHandler((options: OpenOptions) => service.open(options)),
    closeSql: dataHandler((session: number) => service.close(session)),
    copy: dataHandler(async ({ id, isFromCaller, request }: CopyCall, options) => {
      const pipe = new ChunkPipe();
      pipes.set(id, pipe);
      try {
        const copy = isFromCaller ? { read: pipe.read } : { write: pipe.write };
        const response = await service.run({ ...request, copy }, options?.signal);
        if (!isFromCaller) pipe.end(); // the caller has yet to read the last chunk
        return response;
      } catch (error) {
        pipe.fail(error);
        pipes.delete(id);
        throw error;
      } finally {
        if (isFromCaller) pipes.delete(id);
      }
    }),
    writeCopy: numberedHandler((id, call, chunk) => {
      const pipe = pipes.get(id);
      if (pipe === undefined) return call.fail(cancelledByUser());
      if (chunk.length > 0) return void pipe.write(chunk).then(() => call.respond(EMPTY_BYTES), call.fail);
      pipe.end();
      call.respond(EMPTY_BYTES);
    }),
    readCopy: numberedHandler((id, call) => {
      const pipe = pipes.get(id);
      if (pipe === undefined) return call.fail(cancelledByUser());
      pipe.read().then((chunk) => {
        if (chunk === undefined) pipes.delete(id);
        call.respond(chunk ?? EMPTY_BYTES);
      }, call.fail);
    }),
    failCopy: numberedHandler((id, call) => {
      pipes.get(id)?.fail(cancelledByUser());
      pipes.delete(id);
      call.respond(EMPTY_BYTES);
    }),
  };
}
