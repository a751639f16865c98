/** A frame whose CRC-32 is known. Large payloads are checksummed on arrival, and then sent to several nodes. */
export interface ChecksummedFrame extends Uint8Array {
  readonly crc32?: number | undefined;
  /** Called at most once, when the connection no longer reads the frame, so that its memory can be reused. */
  readonly release?: () => void;
}

/** A node, as its certificate names it. */
export interface NodeIdentity {
  /** The cluster's name. */
  readonly cluster: string;
  readonly nodeId: number;
}

/**
 * Connections between nodes that carry frames in both directions. A frame arrives complete, in order and unchanged, or
 * the connection closes. The implementation decides how frames are separated and protected (`host/`: length, CRC-32 and
 * bytes over TLS).
 */
export interface Connection {
  /** The node that the other end has proven to be. Undefined: it is anonymous. */
  readonly certified?: NodeIdentity | undefined;
  /** The IP address of the other end, for the audit log. */
  readonly remoteAddress?: string | undefined;
  /** Queues one frame. All frames of an event-loop iteration are written together at its end. Ignored after close. */
  send(frame: ChecksummedFrame): void;
  /** The bytes that were queued and not yet passed to the operating system: for flow control. */
  readonly bufferedBytes: number;
  /** Increases with every received byte, even within a frame, so a long frame shows that the peer is alive. */
  readonly receivedBytes: number;
  /** Set once, right after the connection is established. Frames that arrive earlier are buffered for it. */
  onFrame: (frame: Uint8Array) => void;
  /**
   * A longer frame closes the connection as soon as its length is known, before it is stored. Undefined: the
   * implementation's own limit, which applies from the beginning.
   */
  limitFrames(bytesMax: number | undefined): void;
  /** From now on a frame's memory is reused or freed when `onFrame` returns. Absent: that would gain nothing. */
  reuseFrameBuffers?(): void;
  /** Called once, also after a local `close`. No frame comes after it. */
  onClose: (reason: string) => void;
  close(): void;
}

export interface Listener {
  /** The address for other nodes, with the real port. */
  readonly address: string;
  close(): Promise<void>;
}

export interface ListenOptions {
  /** This end authenticates as that node, and connections are encrypted. Default: anonymous and unencrypted. */
  readonly as?: NodeIdentity;
  /** Called when a connection is rejected because of a certificate. `address`: as `remoteAddress`. */
  readonly onRejected?: (why: string, address?: string) => void;
}

export interface DialOptions extends ListenOptions {
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

export interface Network {
  /** `address` is `host:port`. With port 0 the system chooses a free one. Fails with ADDRESS_IN_USE. */
  listen(address: string, onConnection: (connection: Connection) => void, options?: ListenOptions): Promise<Listener>;
  /** Fails with UNREACHABLE. The caller checks that `Connection.certified` is the node that it expects. */
  dial(address: string, options?: DialOptions): Promise<Connection>;
}
