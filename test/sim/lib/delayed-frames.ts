/**
 * Delays selected frames that a node receives, while the others pass. A `clog` fault delays a whole link, so it cannot
 * make a node current in one respect and stale in another. Frames of different groups may overtake each other
 * (`group/peers/frames.ts`).
 */
import type { GroupId } from "../../../src/base/ids.ts";
import { decodePeerFrame, isConnectionFrame, type PeerFrame } from "../../../src/group/peers/frames.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { Connection } from "../../../src/ports/network.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { defaultNetwork } from "../../../src/sim/network/sim-network.ts";

export interface FrameDelays {
  sent(group: GroupId, frame: PeerFrame): void;
  /** 0: the frame is delivered immediately. */
  delayMs(group: GroupId, frame: PeerFrame): number;
}

export function withDelays(ports: Ports, delays: FrameDelays): Ports {
  const { network, clock } = ports;
  return {
    ...ports,
    network: {
      listen: (address, accept, options) => network.listen(address, (c) => accept(delayed(c, clock, delays)), options),
      dial: async (address, options) => delayed(await network.dial(address, options), clock, delays),
    },
  };
}

function delayed(inner: Connection, clock: Clock, delays: FrameDelays): Connection {
  let isClosed = false;
  const [decodeSent, decodeReceived] = [decoder(), decoder()];
  return {
    certified: inner.certified,
    remoteAddress: inner.remoteAddress,
    get bufferedBytes() {
      return inner.bufferedBytes;
    },
    get receivedBytes() {
      return inner.receivedBytes;
    },
    set onFrame(deliver: Connection["onFrame"]) {
      inner.onFrame = (bytes) => {
        const decoded = decodeReceived(bytes);
        const delayMs = decoded === undefined ? 0 : delays.delayMs(decoded.group, decoded.frame);
        if (delayMs === 0) return deliver(bytes);
        clock.timer(delayMs, () => {
          if (!isClosed) deliver(bytes);
        });
      };
    },
    set onClose(closed: Connection["onClose"]) {
      inner.onClose = (reason) => {
        isClosed = true;
        closed(reason);
      };
    },
    send: (bytes) => {
      const decoded = decodeSent(bytes);
      if (decoded !== undefined) delays.sent(decoded.group, decoded.frame);
      inner.send(bytes);
    },
    limitFrames: (bytesMax) => inner.limitFrames(bytesMax),
    close: () => {
      isClosed = true;
      inner.close();
    },
  };
}

/** Decodes the frames of one direction, except for the handshake and others that belong to no group. */
function decoder(): (bytes: Uint8Array) => ReturnType<typeof decodePeerFrame> {
  let count = 0;
  return (bytes) =>
    count++ < defaultNetwork.reliableFrames || isConnectionFrame(bytes) ? undefined : decodePeerFrame(bytes);
}
