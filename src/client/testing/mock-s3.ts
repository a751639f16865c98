/** A small S3 on loopback with one bucket, for the behaviours of other servers that Althing's own S3 does not have. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

export interface MockRequest {
  readonly method: string;
  /** Empty for a request to the bucket. */
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
}

export type MockResponse = readonly [status: number, body?: string | Buffer, headers?: Record<string, string>];

export const s3Error = (code: string, more = ""): string => `<Error><Code>${code}</Code>${more}</Error>`;

const ETAG = { etag: '"1"' };

export class MockS3 implements AsyncDisposable {
  readonly objects: Map<string, Buffer> = new Map();
  readonly uploads: Map<string, { readonly key: string; readonly parts: Buffer[] }> = new Map();
  readonly requests: MockRequest[] = [];
  /** Its response replaces the normal one. */
  intercept: (request: MockRequest) => MockResponse | undefined = () => undefined;
  /** As in MinIO, the prefix of a list of uploads must be a whole key. */
  listsUploadsByKey = false;
  readonly #server = createServer((incoming, outgoing) => {
    void buffer(incoming).then((body) => {
      const { pathname, searchParams: query } = new URL(incoming.url ?? "", this.endpoint);
      const key = decodeURIComponent(pathname.split("/").slice(2).join("/"));
      const request = { method: incoming.method ?? "", key, query, headers: incoming.headers };
      this.requests.push(request);
      const [status, content, headers] = this.intercept(request) ?? this.#respond(request, body);
      outgoing.writeHead(status, headers).end(content);
    });
  });

  static async start(): Promise<MockS3> {
    const s3 = new MockS3();
    await once(s3.#server.listen(0, "127.0.0.1"), "listening");
    return s3;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  #respond(request: MockRequest, body: Buffer): MockResponse {
    const { method, key, query, headers } = request;
    if (key === "") return [200, this.#list(query)];
    if (query.has("uploads") || query.has("uploadId")) return this.#multipart(request, body);
    if (method === "PUT" && "if-none-match" in headers && this.objects.has(key)) return [412];
    if (method === "PUT") this.objects.set(key, body);
    if (method === "DELETE") this.objects.delete(key);
    if (method !== "GET") return [200];
    const object = this.objects.get(key);
    if (object === undefined) return [404, s3Error("NoSuchKey")];
    const [, from, to] = /^bytes=(\d+)-(\d+)?$/.exec(headers.range ?? "") ?? [];
    if (from === undefined) return [200, object, ETAG];
    return [206, object.subarray(Number(from), Number(to ?? object.length) + 1), ETAG];
  }

  #list(query: URLSearchParams): string {
    const prefix = query.get("prefix") ?? "";
    if (query.has("uploads")) {
      const uploads = [...this.uploads]
        .filter(([, { key }]) => (this.listsUploadsByKey ? key === prefix : key.startsWith(prefix)))
        .map(([id, { key }]) => `<Upload><Key>${key}</Key><UploadId>${id}</UploadId></Upload>`);
      return `<ListMultipartUploadsResult>${uploads.join("")}</ListMultipartUploadsResult>`;
    }
    const objects = [...this.objects]
      .filter(([key]) => key.startsWith(prefix))
      .map(([key, { length }]) => `<Contents><Key>${key}</Key><Size>${length}</Size><ETag>"1"</ETag></Contents>`);
    return `<ListBucketResult>${objects.sort().join("")}</ListBucketResult>`;
  }

  #multipart({ method, key, query }: MockRequest, body: Buffer): MockResponse {
    const id = query.get("uploadId") ?? String(this.requests.length);
    if (query.has("uploads")) {
      this.uploads.set(id, { key, parts: [] });
      return [200, `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`];
    }
    const upload = this.uploads.get(id);
    if (upload === undefined) return [404, s3Error("NoSuchUpload")];
    if (method === "PUT") upload.parts.push(body);
    else this.uploads.delete(id);
    if (method !== "POST") return [200, "", ETAG];
    this.objects.set(key, Buffer.concat(upload.parts));
    return [200, "<CompleteMultipartUploadResult/>"];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close().closeAllConnections();
    await once(this.#server, "close");
  }
}
