/** Builds the XML of responses. Strings are escaped here and nowhere else. */

/** An element, or empty. A plain string does not compile in its place, so nothing is sent unescaped. */
export type Xml = string & { readonly __xml: true };

const NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/";

const escapes: Readonly<Record<string, string>> = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };

/** XML 1.0 forbids most control characters. S3 sends them as character references, which lenient parsers accept. */
export function escaped(text: string): Xml {
  if (/^[\w ./:;=+*(),!@#$%~-]*$/.test(text)) return text as Xml; // fast path for nearly all strings
  return text.replaceAll(/[&<>"\p{Cc}\ufffe\uffff]/gu, (one) => escapes[one] ?? `&#${one.charCodeAt(0)};`) as Xml;
}

/** For elements that occur a thousand times in a response: it concatenates a third as many pieces as `element`. */
export function xml(markup: TemplateStringsArray, ...values: readonly (Xml | number)[]): Xml {
  let text = markup[0] ?? "";
  for (let i = 0; i < values.length; i++) text += `${values[i]}${markup[i + 1]}`;
  return text as Xml;
}

/** An element with text content. Undefined produces no element. */
export function field(name: string, value: string | number | boolean | undefined): Xml {
  // Each cast to `Xml` is applied only to content that is already escaped.
  if (value === undefined) return "" as Xml;
  return `<${name}>${typeof value === "string" ? escaped(value) : value}</${name}>` as Xml;
}

/** An element with quoted text, as S3 writes ETags. */
export const quoted = (name: string, value: string): Xml => `<${name}>&quot;${escaped(value)}&quot;</${name}>` as Xml;

/** Concatenates elements. */
export function joined(...elements: readonly Xml[]): Xml {
  let text = "";
  for (const one of elements) text += one;
  return text as Xml;
}

const GROUP_ITEMS = 50;

/**
 * The elements of many items. V8 stores a concatenated string as a rope, and the garbage collector would copy twenty
 * thousand pieces for one listing. `join` flattens each group.
 */
export function many<Item>(items: readonly Item[], toXml: (item: Item) => Xml): readonly Xml[] {
  const groups: Xml[] = [];
  for (let at = 0; at < items.length; at += GROUP_ITEMS)
    groups.push(
      items
        .slice(at, at + GROUP_ITEMS)
        .map(toXml)
        .join("") as Xml,
    );
  return groups;
}

export function element(name: string, ...children: readonly (Xml | readonly Xml[])[]): Xml {
  let content = "";
  for (const child of children) content += typeof child === "string" ? child : child.join("");
  return `<${name}>${content}</${name}>` as Xml;
}

export function xmlDocument(name: string, ...children: readonly (Xml | readonly Xml[])[]): string {
  let content = "";
  for (const child of children) {
    if (typeof child === "string") content += child;
    else for (const one of child) content += one; // not joined, which would copy a long string again
  }
  return `<?xml version="1.0" encoding="UTF-8"?>\n<${name} xmlns="${NAMESPACE}">${content}</${name}>`;
}

/** S3's errors and its response to a form have no namespace. */
export function plainDocument(name: string, ...children: readonly Xml[]): string {
  return `<?xml version="1.0" encoding="UTF-8"?>\n${element(name, children)}`;
}

let lastSecond = { second: Number.NaN, text: "" };

/** `2026-12-24T04:00:00.000Z`. Caches the second, which objects that are listed together often share. */
export function xmlTime(ms: number): Xml {
  const second = Math.floor(ms / 1_000);
  if (second !== lastSecond.second) {
    lastSecond = { second, text: new Date(1_000 * second).toISOString().slice(0, -"000Z".length) };
  }
  return `${lastSecond.text}${String(Math.floor(ms - 1_000 * second)).padStart(3, "0")}Z` as Xml;
}
