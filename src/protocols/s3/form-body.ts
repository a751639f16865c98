/**
 * Parses the body of an HTML form with a file: first the fields, then the file, which is streamed.
 * Source  RFC 7578 (multipart/form-data); RFC 2046, section 5.1.1 (boundaries).
 *
 * s3-form/bounded-memory. The total size of the fields is limited, and the file is never in memory as a whole.
 */
import { ByteWriter, fromUtf8, fromValidUtf8, utf8 } from "../../base/bytes.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { ByteSource } from "./s3-request.ts";

const FIELDS_BYTES_MAX = 64 * 1024;

export const FORM_TYPE: RegExp = /^multipart\/form-data\b/i;

const malformed = (reason: string): S3Error =>
  new S3Error("MalformedPOSTRequest", `The body of your POST request is not well-formed: ${reason}`);

/** A parameter of Content-Disposition, with or without quotes. Empty: it is absent. */
function parameterOf(headers: string, name: string): string {
  const [, disposition = ""] = /^content-disposition:([^\r\n]*(?:\r\n[ \t][^\r\n]*)*)/im.exec(headers) ?? [];
  const parameters = disposition.matchAll(/[\s;]([\w*]+)=(?:"([^"]*)"|([^\s;"]*))/g);
  const found = [...parameters].find(([, given]) => given?.toLowerCase() === name);
  return found?.[2] ?? found?.[3] ?? "";
}

export class FormBody implements ByteSource {
  readonly #source: ByteSource;
  readonly #delimiter: Buffer;
  /** Received bytes that are not consumed yet. Starts with a line break, as if one preceded the first boundary. */
  #pending: Buffer = Buffer.from("\r\n");
  #isFileEnded = false;

  /** Fails with MalformedPOSTRequest. */
  constructor(source: ByteSource, contentType: string) {
    const [, quoted, plain] = /;\s*boundary=(?:"([^"]{1,70})"|([^\s;"]{1,70}))/i.exec(contentType) ?? [];
    const boundary = quoted ?? plain;
    if (boundary === undefined) throw malformed("it has no boundary");
    this.#source = source;
    this.#delimiter = Buffer.from(utf8(`\r\n--${boundary}`));
  }

  /** All fields before the file, by their names in lower case. `filename` is among them. */
  async fields(): Promise<ReadonlyMap<string, string>> {
    const fields = new Map<string, string>();
    let left = FIELDS_BYTES_MAX;
    const readUntil = async (end: Uint8Array): Promise<Uint8Array> => {
      const bytes = await this.#until(end, left);
      left -= bytes.length;
      return bytes;
    };
    await readUntil(this.#delimiter);
    for (;;) {
      if (fromUtf8(await readUntil(utf8("\r\n"))).startsWith("--")) throw malformed("it has no field named file");
      const head = await readUntil(utf8("\r\n\r\n"));
      const name = parameterOf(fromUtf8(head), "name");
      if (name.toLowerCase() === "file") {
        const usesFileName = [...fields.values()].some((value) => value.includes("${filename}"));
        const headers = usesFileName ? exactText(head) : fromUtf8(head);
        fields.set("filename", parameterOf(headers, "filename").replace(/^.*[\\/]/s, ""));
        return fields;
      }
      fields.set(name.toLowerCase(), exactText(await readUntil(this.#delimiter)));
    }
  }

  /** The next part of the file. Data after the file is not read. */
  async next(): Promise<Uint8Array | undefined> {
    while (!this.#isFileEnded) {
      const at = this.#pending.indexOf(this.#delimiter);
      if (at >= 0) {
        this.#isFileEnded = true;
        return this.#pending.subarray(0, at);
      }
      // The last received bytes may be the beginning of the boundary.
      const safeBytes = this.#pending.length - this.#delimiter.length + 1;
      if (safeBytes > 0) {
        const part = this.#pending.subarray(0, safeBytes);
        this.#pending = this.#pending.subarray(safeBytes);
        return part;
      }
      this.#pending = Buffer.concat([this.#pending, await this.#receive()]);
    }
    return undefined;
  }

  /** s3-form/bounded-memory. The bytes up to `end`, which is consumed too. */
  async #until(end: Uint8Array, bytesMax: number): Promise<Uint8Array> {
    // Each byte is copied and searched a bounded number of times, even if the client sends them one by one.
    let collected: ByteWriter | undefined;
    for (let from = 0; ;) {
      const at = this.#pending.indexOf(end, from);
      if (at > bytesMax || (at < 0 && this.#pending.length > bytesMax))
        throw malformed("the fields before the file are too long");
      if (at >= 0) {
        const found = this.#pending.subarray(0, at);
        this.#pending = this.#pending.subarray(at + end.length);
        return found;
      }
      from = Math.max(0, this.#pending.length - end.length + 1);
      collected ??= new ByteWriter().raw(this.#pending);
      const { buffer, byteOffset, length } = collected.raw(await this.#receive()).finish();
      this.#pending = Buffer.from(buffer, byteOffset, length);
    }
  }

  async #receive(): Promise<Uint8Array> {
    const bytes = await this.#source.next();
    if (bytes === undefined) throw malformed("it ends too early");
    return bytes;
  }
}

/** The fields, and the whole body again. Never fails: an error recurs when the returned body is read. */
export async function peekFields(
  source: ByteSource,
  contentType: string,
): Promise<readonly [ReadonlyMap<string, string>, ByteSource]> {
  const received = new ByteWriter();
  let end: Promise<Uint8Array | undefined> | undefined;
  const record = async (): Promise<Uint8Array | undefined> => {
    const part = await (end = source.next());
    if (part === undefined) return undefined;
    end = undefined;
    received.raw(part);
    return part;
  };
  const read = async (): Promise<ReadonlyMap<string, string>> => new FormBody({ next: record }, contentType).fields();
  const fields = await read().catch(() => new Map<string, string>());
  const pending = received.length > 0 ? [received.finish()] : [];
  return [fields, { next: async () => pending.pop() ?? (await (end ?? source.next())) }];
}

/** A replaced byte would name another key. */
function exactText(bytes: Uint8Array): string {
  const text = fromValidUtf8(bytes);
  if (text === undefined) throw malformed('a field is not valid UTF-8; give the form accept-charset="utf-8"');
  return text;
}
