/** Adapts the participants of sagas and transactions to `node:http`, Express and compatible frameworks. */
import type { IncomingMessage, ServerResponse } from "node:http";

interface ServiceRequest {
  readonly method: string;
  /** Path and query, as in the request line. */
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

type Respond = (
  request: ServiceRequest,
) => Promise<{ readonly status: number; readonly headers: Readonly<Record<string, string>>; readonly body: string }>;

const BODY_BYTES_MAX = 1_048_576;

/** The handler reads the body itself, because its signature covers the exact bytes. */
export const serviceHandler =
  (respond: Respond): ((request: IncomingMessage, response: ServerResponse) => Promise<void>) =>
  async (request, response) => {
    const send = (reply: Awaited<ReturnType<Respond>>): void => {
      // Timeout middleware may have responded. `writeHead` would then throw, and the rejection would end the process.
      if (!response.headersSent) response.writeHead(reply.status, reply.headers).end(reply.body);
    };
    const pieces: Buffer[] = [];
    let size = 0;
    try {
      for await (const piece of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
        size += piece.length;
        if (size > BODY_BYTES_MAX) return send({ status: 413, headers: { connection: "close" }, body: "" });
        pieces.push(piece);
      }
    } catch {
      return; // the client has disconnected, and a rejection would end the process
    }
    const { method = "", url = "" } = request;
    // Express strips a router's mount path from `url`.
    const original: unknown = Reflect.get(request, "originalUrl");
    const target = typeof original === "string" ? original : url;
    const headers = Object.fromEntries(Object.entries(request.headers).map(([name, value]) => [name, String(value)]));
    try {
      send(await respond({ method, target, headers, body: Buffer.concat(pieces) }));
    } catch (error) {
      warnOfError(error);
      send({ status: 500, headers: {}, body: "" });
    }
  };

export function warnOfError(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : new Error(String(error)));
}
