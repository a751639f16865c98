/** Turns the input of a route into a request. It imports nothing, so that the console can use it. */

/** The method, and the path below `/_althing/v1/`. `{…}` stands for one name, as in `POST tablets/{tablet}/split`. */
export type Line = `${"GET" | "POST"} ${string}`;

export type NamesIn<L> = L extends `${string}{${infer Name}}${infer Rest}` ? Name | NamesIn<Rest> : never;

/** JSON omits undefined fields, so a client may pass them for optional ones. */
export type Sent<T> = T extends string | number | boolean
  ? T
  : T extends readonly unknown[]
    ? readonly Sent<T[number]>[]
    : T extends object
      ? { readonly [K in keyof T]: Sent<T[K]> | (object extends Pick<T, K> ? undefined : never) }
      : T;

export interface EncodedRequest {
  readonly method: string;
  /** With the query. */
  readonly path: string;
  readonly body: string | undefined;
}

export function encodeRequest(line: Line, input: object): EncodedRequest {
  const [method = "", template = ""] = line.split(" ");
  const fields: Record<string, unknown> = { ...input };
  const path = template.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = String(fields[name]);
    fields[name] = undefined;
    return encodeURIComponent(value);
  });
  if (method === "POST") return { method, path, body: JSON.stringify(fields) };
  const given = Object.entries(fields).filter(([, value]) => value !== undefined);
  const query = given
    .map((pair) => pair.map((part) => encodeURIComponent(String(part).toWellFormed())).join("="))
    .join("&");
  return { method, path: query === "" ? path : `${path}?${query}`, body: undefined };
}
