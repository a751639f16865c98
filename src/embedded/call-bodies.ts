/** The bodies that the calls of several services have in common, each for the client side and the server side. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import type { CallOptions } from "../group/handle.ts";
import type { CallHandler, ServedCall } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";

/** For a call whose request and response are plain data. */
export const dataHandler =
  <Request>(serve: (request: Request, options: CallOptions | undefined) => Promise<unknown>): CallHandler =>
  (body, call) =>
    void serve(decodeData(body), call.options).then(encodeData).then(call.respond, call.fail);

/** The number of a connection, a stream or a COPY, and then bytes. */
const numbered = c.pair(c.varint, c.rest);

export const numberedBody = (number: number, bytes: Uint8Array = EMPTY_BYTES): Uint8Array =>
  numbered.encodeSized([number, bytes], 8 + bytes.length);

export const numberedHandler =
  (serve: (number: number, call: ServedCall, bytes: Uint8Array) => void): CallHandler =>
  (body, call) => {
    const [number, bytes] = numbered.decode(body);
    serve(number, call, bytes);
  };

/** Plain data, and then the contents of a file. */
const withContents = c.pair(c.bytes, c.rest);

export function contentsBody(request: unknown, contents: Uint8Array): Uint8Array {
  const head = encodeData(request);
  return withContents.encodeSized([head, contents], 8 + head.length + contents.length);
}

export const contentsHandler =
  <Request>(serve: (request: Request, contents: Uint8Array, options?: CallOptions) => Promise<unknown>): CallHandler =>
  (body, call) => {
    const [head, contents] = withContents.decode(body);
    serve(decodeData(head), contents, call.options).then(encodeData).then(call.respond, call.fail);
  };
