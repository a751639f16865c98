/**
 * The response to an HTTP or gRPC client that connects to the peer port by mistake, or without the required TLS.
 * `althing`, `curl` and the newer Go clients show the message.
 * Source  RFC 9113, sections 3.4 (preface), 6.5 (SETTINGS), 6.8 (GOAWAY with debug data).
 */

export const PEER_PORT_TEXT = "this is the port for other nodes; clients use the public port of this node";

const METHODS = ["GET ", "POST", "PUT ", "HEAD", "OPTI", "DELE"];
const PREFACE = "PRI ";
const GOAWAY = 7;
const SETTINGS = 4;

/** `head`: the first bytes of a connection. Undefined: they are not from a client. */
export function wrongPortResponse(head: Uint8Array): Uint8Array | undefined {
  const word = Buffer.from(head.subarray(0, 4)).toString("latin1");
  if (METHODS.includes(word)) {
    const text = `${PEER_PORT_TEXT}\n`;
    const fields = `Connection: close\r\nContent-Type: text/plain\r\nContent-Length: ${text.length}`;
    return Buffer.from(`HTTP/1.1 421 Misdirected Request\r\n${fields}\r\n\r\n${text}`);
  }
  return word === PREFACE ? http2Rejection(PEER_PORT_TEXT) : undefined;
}

export function http2Rejection(text: string): Uint8Array {
  // No stream was served; the code is "no error", because clients do not show the message for other codes
  const last = Buffer.alloc(8);
  return Buffer.concat([frame(SETTINGS, Buffer.alloc(0)), frame(GOAWAY, Buffer.concat([last, Buffer.from(text)]))]);
}

function frame(type: number, body: Uint8Array): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(body.length, 0, 3);
  head[3] = type;
  return Buffer.concat([head, body]);
}
