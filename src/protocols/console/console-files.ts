/**
 * Serves the console's static files under `/_althing/`. `npm run console` builds and gzips them.
 *
 * console/content-security. The Content-Security-Policy allows only the console's own scripts and styles, and requests
 *     to the nodes of its cluster.
 * console/cache-by-hash. Browsers cache files with a content hash in their name indefinitely and revalidate all others.
 */
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { gunzipSync } from "node:zlib";
import { respondText } from "../http/respond.ts";

export const CONSOLE_PATH = "/_althing/";

interface ConsoleFile {
  readonly gzipped: Buffer;
  /** Shared by all responses, because requests need no credentials. Absent until a client needs it. */
  plain?: Buffer;
  readonly type: string;
  readonly etag: string;
}

const types: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  css: "text/css; charset=utf-8",
  svg: "image/svg+xml",
};

const PAGE = "index.html.gz";
const NOT_BUILT = "The console is not built. To build it, run: npm run console\n";

export class ConsoleFiles {
  readonly #directory: string | undefined;
  /** Returns the origins that a page served from `host` may connect to. Never rejects. */
  readonly #origins: (host: string) => Promise<readonly string[]>;
  #files: ReadonlyMap<string, ConsoleFile> = new Map();
  #builtMs = 0;

  constructor(origins: (host: string) => Promise<readonly string[]>, directory?: string) {
    this.#origins = origins;
    this.#directory = directory;
  }

  /** Returns false if the path is not a console file. */
  serve(path: string, request: IncomingMessage, response: ServerResponse): boolean {
    const { method } = request;
    if (method !== "GET" && method !== "HEAD") return false;
    const isBrowser = request.headers.accept?.includes("text/html") === true;
    if (path === CONSOLE_PATH.slice(0, -1) || (path === "/" && isBrowser)) {
      respondText(response, 302, "", { location: CONSOLE_PATH, "cache-control": "no-store" });
      return true;
    }
    if (!path.startsWith(CONSOLE_PATH)) return false;
    const name = path.slice(CONSOLE_PATH.length);
    if (name === "" || name.startsWith("lab/")) this.#reloadIfRebuilt(); // a shared link may be the first request
    const file = this.#files.get(name === "" || name.endsWith("/") ? `${name}index.html` : name);
    if (file === undefined) {
      if (name !== "") return false;
      respondText(response, 503, NOT_BUILT);
      return true;
    }
    void this.#send(name, file, request, response);
    return true;
  }

  /** Picks up a console that was rebuilt while the node is running. */
  #reloadIfRebuilt(): void {
    const directory = this.#directory ?? builtDirectory();
    if (directory === undefined || !existsSync(join(directory, PAGE))) return;
    const builtMs = statSync(join(directory, PAGE)).mtimeMs;
    if (builtMs !== this.#builtMs) this.#files = filesIn(directory);
    this.#builtMs = builtMs;
  }

  async #send(name: string, file: ConsoleFile, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const isPage = name === "";
    const isImmutable = /-[\w-]{8}\.\w+$/.test(name); // console/cache-by-hash
    const origins = isPage ? await this.#origins(request.headers.host ?? "") : [];
    if (response.headersSent) return; // the request has timed out
    const acceptsGzip = /\bgzip\b/.test(String(request.headers["accept-encoding"] ?? ""));
    response.setHeader("etag", file.etag);
    response.setHeader("vary", "accept-encoding");
    response.setHeader("cache-control", isImmutable ? "public, max-age=31536000, immutable" : "no-cache");
    response.setHeader("x-content-type-options", "nosniff");
    response.setHeader("referrer-policy", "no-referrer");
    response.setHeader("content-security-policy", policyFor(origins));
    if (request.headers["if-none-match"] === file.etag) {
      response.writeHead(304).end();
      return;
    }
    const body = acceptsGzip ? file.gzipped : (file.plain ??= gunzipSync(file.gzipped));
    if (acceptsGzip) response.setHeader("content-encoding", "gzip");
    response.writeHead(200, { "content-type": file.type, "content-length": body.length });
    response.end(request.method === "HEAD" ? undefined : body);
  }
}

/** Returns the Content-Security-Policy (console/content-security). */
function policyFor(origins: readonly string[]): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self' data:",
    `connect-src ${["'self'", ...origins].join(" ")}`,
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join("; ");
}

function filesIn(directory: string): ReadonlyMap<string, ConsoleFile> {
  const files = new Map<string, ConsoleFile>();
  for (const entry of readdirSync(directory, { recursive: true, encoding: "utf8" })) {
    const [, name = "", extension = ""] = /^(.+\.(\w+))\.gz$/.exec(entry.replaceAll("\\", "/")) ?? [];
    const type = types[extension];
    if (type === undefined) continue;
    const gzipped = readFileSync(join(directory, entry));
    const etag = `"${createHash("sha256").update(gzipped).digest("base64url").slice(0, 16)}"`;
    files.set(name, { gzipped, type, etag });
  }
  return files;
}

/** Locates `dist/console`, whether this module runs from the sources, the compiled modules or the bundle. */
function builtDirectory(): string | undefined {
  return ["../../console", "../console", "../../../dist/console"]
    .map((up) => fileURLToPath(new URL(up, import.meta.url)))
    .find((directory) => existsSync(join(directory, PAGE)));
}
