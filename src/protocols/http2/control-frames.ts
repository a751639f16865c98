/**
 * Writes the frames of a server that carry no headers or data.
 * Source  RFC 9113 sections 3.4 (preface), 6.4 (RST_STREAM), 6.5 (SETTINGS), 6.7 (PING), 6.8 (GOAWAY), 6.9
 *         (WINDOW_UPDATE).
 */
import { type ErrorCode, Flag, FrameType, type Setting } from "./frame.ts";
import type { FrameWriter } from "./frame-writer.ts";

export function writeSettings(
  output: FrameWriter,
  settings: readonly (readonly [setting: (typeof Setting)[keyof typeof Setting], value: number])[],
): void {
  output.frame(settings.length * 6, FrameType.settings, 0, 0);
  for (const [setting, value] of settings) {
    output.byte(0);
    output.byte(setting);
    output.uint32(value);
  }
}

export function writeSettingsAck(output: FrameWriter): void {
  output.frame(0, FrameType.settings, Flag.ack, 0);
}

/** `streamId` 0 stands for the connection. */
export function writeWindowUpdate(output: FrameWriter, streamId: number, bytes: number): void {
  output.frame(4, FrameType.windowUpdate, 0, streamId);
  output.uint32(bytes);
}

export function writeReset(output: FrameWriter, streamId: number, code: ErrorCode): void {
  output.frame(4, FrameType.reset, 0, streamId);
  output.uint32(code);
}

export function writeGoaway(output: FrameWriter, lastStreamId: number, code: ErrorCode): void {
  output.frame(8, FrameType.goaway, 0, 0);
  output.uint32(lastStreamId);
  output.uint32(code);
}

/** The payload is always zero, because at most one ping is outstanding. */
export function writePing(output: FrameWriter): void {
  output.frame(8, FrameType.ping, 0, 0);
  output.uint32(0);
  output.uint32(0);
}

/**
 * `content` are the eight bytes of the ping. They must be a copy, because the socket keeps them until they are sent.
 */
export function writePong(output: FrameWriter, content: Uint8Array): void {
  output.frame(8, FrameType.ping, Flag.ack, 0);
  output.bytes(content);
}
