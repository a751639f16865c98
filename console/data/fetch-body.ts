/** A request whose response is not JSON: the contents of a file, or a stream of rows. */

import { onUnauthenticated, parseError } from "./request.ts";
import { authorization } from "./session.ts";

/** It goes to the current branch. Fails with `RequestError` unless the status is a success. */
export async function fetchBody(
  url: string,
  init: Omit<RequestInit, "headers"> & { readonly headers?: Readonly<Record<string, string>> },
): Promise<Response> {
  const sent = authorization();
  const response = await fetch(url, { ...init, cache: "no-store", headers: { ...init.headers, ...sent } });
  if (response.ok) return response;
  const error = parseError(await response.json().catch(() => undefined), response.status);
  if (response.status === 401) onUnauthenticated(sent, error);
  throw error;
}

/** With its type, as `<img>` needs it. */
export function dataUrlOf(blob: Blob): Promise<string> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result as string); // of `readAsDataURL`
    reader.onerror = () => reject(new Error("Cannot read the file: it was changed or removed; choose it again"));
    reader.readAsDataURL(blob);
  });
}
