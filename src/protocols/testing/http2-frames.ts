/** Random HTTP/2 frames of a client, for tests and the fuzzer. */
import { Flag, FrameType as T, Setting } from "../http2/frame.ts";
import { blockBytes, frameBytes, settingsBytes, uint32Bytes } from "./http2-peer.ts";

/** A pseudo-random number below a bound. */
export type Draw = (below: number) => number;

/** A frame that a client might send now, usually a valid one. */
export function makeFrame(draw: Draw, state: { nextId: number }, ids: number[], paths: readonly string[]): Buffer {
  const id = ids.length === 0 ? 1 : (ids[draw(ids.length)] ?? 1);
  switch (draw(12)) {
    case 0:
    case 1:
    case 2: {
      const fresh = state.nextId;
      state.nextId += 2;
      ids.push(fresh);
      const head = blockBytes([
        [":method", "POST"],
        [":scheme", "http"],
        [":path", paths[draw(paths.length)] ?? "/whole"],
        ["content-type", "application/grpc"],
        ["x-field", "v".repeat(draw(30))],
      ]);
      const last = draw(2) === 0 ? Flag.endStream : 0;
      if (draw(4) !== 0) return frameBytes(T.headers, Flag.endHeaders | last, fresh, head);
      const cut = draw(head.length);
      return Buffer.concat([
        frameBytes(T.headers, last, fresh, head.subarray(0, cut)),
        frameBytes(T.continuation, Flag.endHeaders, fresh, head.subarray(cut)),
      ]);
    }
    case 3:
    case 4:
    case 5:
      return frameBytes(T.data, draw(3) === 0 ? Flag.endStream : 0, id, Buffer.alloc(draw(2_000), id));
    case 6:
      return frameBytes(T.data, Flag.padded, id, Buffer.alloc(1 + draw(40), draw(20)));
    case 7:
      return frameBytes(T.windowUpdate, 0, draw(2) === 0 ? 0 : id, uint32Bytes(1 + draw(70_000)));
    case 8:
      return settingsBytes([[Setting.initialWindowSize, draw(100_000)]]);
    case 9:
      return settingsBytes([[Setting.headerTableSize, draw(2) * 8_192]]);
    case 10:
      return frameBytes(T.headers, Flag.endHeaders | Flag.endStream, id, blockBytes([["x-trailer", "1"]]));
    default:
      return frameBytes(T.ping, 0, 0, new Uint8Array(8));
  }
}

export function mutateFrame(draw: Draw, frame: Buffer): Buffer {
  const copy = Buffer.from(frame);
  const at = draw(copy.length);
  switch (draw(4)) {
    case 0:
      copy[at] = draw(256);
      return copy;
    case 1:
      copy[3] = draw(11);
      return copy;
    case 2:
      copy[4] = draw(256);
      return copy;
    default:
      return copy.subarray(0, at); // the next frame is read as its rest
  }
}
