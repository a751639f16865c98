/**
 * The media type of a file by the end of its name, for the browsers that will get it.
 * Source  the registry of media types at IANA; for `.js` RFC 9239.
 */
const types: ReadonlyMap<string, string> = new Map(
  Object.entries({
    avif: "image/avif",
    css: "text/css; charset=utf-8",
    csv: "text/csv; charset=utf-8",
    gif: "image/gif",
    gz: "application/gzip",
    html: "text/html; charset=utf-8",
    ico: "image/vnd.microsoft.icon",
    jpeg: "image/jpeg",
    jpg: "image/jpeg",
    js: "text/javascript; charset=utf-8",
    json: "application/json",
    log: "text/plain; charset=utf-8",
    md: "text/markdown; charset=utf-8",
    mjs: "text/javascript; charset=utf-8",
    mp3: "audio/mpeg",
    mp4: "video/mp4",
    pdf: "application/pdf",
    png: "image/png",
    svg: "image/svg+xml",
    tar: "application/x-tar",
    txt: "text/plain; charset=utf-8",
    wasm: "application/wasm",
    webm: "video/webm",
    webp: "image/webp",
    woff2: "font/woff2",
    xml: "application/xml",
    zip: "application/zip",
  }),
);

/** Undefined: the name does not tell. */
export function contentTypeOf(name: string): string | undefined {
  return types.get(/\.([a-z0-9]+)$/i.exec(name)?.[1]?.toLowerCase() ?? "");
}
