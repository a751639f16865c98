/** Derives the media type of an uploaded file from its extension. */
import { lookup } from "mrmime";

/** Common types that mrmime omits, because they are in the vendor tree or not registered. */
const additions: ReadonlyMap<string, string> = new Map([
  ["ico", "image/vnd.microsoft.icon"],
  ["tar", "application/x-tar"],
]);

/** Returns undefined if the extension is missing or unknown. Text is declared as UTF-8. */
export function contentTypeOf(name: string): string | undefined {
  const extension = /\.([a-z0-9]+)$/i.exec(name)?.[1]?.toLowerCase() ?? "";
  const type = additions.get(extension) ?? lookup(extension);
  if (typeof type !== "string") return undefined; // `lookup("constructor")` returns a function
  return type.startsWith("text/") && type !== "text/xml" ? `${type}; charset=utf-8` : type; // XML names its encoding
}
