/**
 * Shows the start of a text file, an image, or the first rows of a Parquet file.
 *
 * console/preview-runs-nothing. Text, including HTML, is a text node. An image is a `data:` URL in an `<img>`, where an
 *     SVG runs no script and loads nothing, and which has no origin if it is opened in a tab.
 */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { FileSample } from "../../src/api/console-pages.ts";
import type { FileInfo } from "../../src/fs/files/file-service.ts";
import { dataUrlOf, fetchBody } from "../data/fetch-body.ts";
import { formatBytes, formatTime, plural } from "../data/format.ts";
import { call, errorMessage } from "../data/request.ts";
import { fileUrl } from "../data/uploads.ts";
import { Alert } from "./basics.tsx";
import { Dialog } from "./buttons.tsx";
import { DownloadLink } from "./download-link.tsx";
import { ResultGrid } from "./result-grid.tsx";

const TEXT_BYTES_MAX = 128_000;
const IMAGE_BYTES_MAX = 20_000_000;
const imageTypes: ReadonlyMap<string, string> = new Map([
  ...["png", "jpeg", "gif", "webp", "avif", "bmp"].map((suffix) => [suffix, `image/${suffix}`] as const),
  ...Object.entries({ jpg: "image/jpeg", svg: "image/svg+xml", ico: "image/x-icon" }),
]);

type Content =
  | { readonly type: "text"; readonly text: string; readonly isUtf8: boolean }
  | { readonly type: "image"; readonly url: string }
  | { readonly type: "rows"; readonly sample: FileSample }
  | { readonly type: "none"; readonly reason: string };

async function contentOf({ path, size, etag, contentType }: FileInfo, signal: AbortSignal): Promise<Content> {
  if (size === 0) return { type: "none", reason: "This file is empty." };
  const read = async (bytes: number): Promise<Uint8Array<ArrayBuffer>> => {
    const headers = { range: `bytes=0-${bytes - 1}`, "if-match": `"${etag}"` };
    return new Uint8Array(await (await fetchBody(fileUrl(path), { signal, headers })).arrayBuffer());
  };
  const suffix = /\.(\w+)$/.exec(path)?.[1]?.toLowerCase() ?? "";
  const image = imageTypes.get(suffix) ?? [...imageTypes.values()].find((type) => type === contentType);
  if (image !== undefined) {
    if (size > IMAGE_BYTES_MAX) return { type: "none", reason: "This image is too large for a preview." };
    return { type: "image", url: await dataUrlOf(new Blob([await read(size)], { type: image })) };
  }
  const head = await read(TEXT_BYTES_MAX);
  if (String.fromCharCode(...head.subarray(0, 4)) === "PAR1" && (suffix === "parquet" || head.includes(0)))
    return { type: "rows", sample: await call("POST console/parquet", { path }, { signal, timeoutMs: 60_000 }) };
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[head.subarray(0, 2).join()];
  const text = new TextDecoder(encoding).decode(head, { stream: head.length < size });
  if (text.includes("\0")) return { type: "none", reason: "This file is not text, an image or Parquet." };
  return { type: "text", text, isUtf8: !text.includes("\ufffd") };
}

export function FilePreview({ path, onClose }: { readonly path: string; readonly onClose: () => void }): JSX.Element {
  const [file, setFile] = useState<FileInfo>();
  const [content, setContent] = useState<Content>();
  const [error, setError] = useState<string>();
  useEffect(() => {
    const abort = new AbortController();
    const load = async (): Promise<void> => {
      const found = await call("POST files/stat", { path }, { signal: abort.signal });
      setFile(found);
      setContent(await contentOf(found, abort.signal));
    };
    load().catch((cause: unknown) => setError(errorMessage(cause)));
    return () => abort.abort();
  }, [path]);
  const name = path.slice(path.lastIndexOf("/") + 1);
  return (
    <Dialog title={name} onClose={onClose}>
      <div class="preview">
        <div class="toolbar">
          <span class="quiet">
            {file &&
              [formatBytes(file.size), file.contentType, formatTime(file.modifiedMs)].filter(Boolean).join(" · ")}
          </span>
          <div class="buttons">
            <DownloadLink path={path} name={name} isButton>
              Download
            </DownloadLink>
            <button type="button" class="small" onClick={onClose}>
              Close
            </button>
          </div>
        </div>
        <Alert>{error}</Alert>
        {error === undefined && content === undefined && <p class="empty">Loading…</p>}
        {content?.type === "none" && <p class="empty">{content.reason}</p>}
        {content?.type === "image" && error === undefined && (
          <img
            src={content.url}
            alt={name}
            onError={() => setError("The browser cannot show this file as an image.")}
          />
        )}
        {content?.type === "text" && (
          <>
            <pre tabIndex={0}>{content.text}</pre>
            {(file?.size ?? 0) > TEXT_BYTES_MAX && <p class="quiet">The first {formatBytes(TEXT_BYTES_MAX)}</p>}
            {!content.isUtf8 && <p class="quiet">Bytes that are not UTF-8 are shown as {"\ufffd"}.</p>}
          </>
        )}
        {content?.type === "rows" && (
          <>
            <ResultGrid columns={content.sample.columns} rows={content.sample.rows} />
            <p class="quiet">
              {content.sample.rows.length < content.sample.rowCount && `The first ${content.sample.rows.length} of `}
              {plural(content.sample.rowCount, "row")}
            </p>
          </>
        )}
      </div>
    </Dialog>
  );
}
