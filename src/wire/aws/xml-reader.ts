/**
 * Parses the XML of requests: elements and text. Attributes are skipped, because no S3 request needs them.
 * Source  Extensible Markup Language (XML) 1.0, fifth edition.
 *
 * xml/no-entities. Document type declarations are rejected, and only XML's five predefined entities exist. So there is
 *     no entity expansion and no external entity.
 * xml/yields. The parser yields to the event loop every 500 tags. The part list of an upload with 10,000 parts has
 *     60,000 tags; libraries that parse it synchronously took 150 to 350 ms, and after 500 ms without heartbeats the
 *     other nodes elect a new leader.
 * xml/size-limits. A document has at most `TAGS_MAX` tags, and text with references at most `ESCAPED_TEXT_MAX`
 *     characters; for xml/yields, long text counts as many tags. Otherwise 6 MB of `<a/>` would become 1.5 million
 *     objects, and 6 MB of `&amp;` would be decoded without yielding.
 */
import { S3Error } from "./s3-error.ts";

export interface XmlElement {
  /** Without the prefix of its namespace. */
  readonly name: string;
  /** Everything between its tags that is not an element. */
  readonly text: string;
  readonly children: readonly XmlElement[];
}

const DEPTH_MAX = 12;
const TAGS_PER_SLICE = 500;
const CHARACTERS_PER_SLICE: number = 64 * 1024;
/** 10,000 parts, each with a number, an ETag and a checksum, have 80,000. */
const TAGS_MAX = 200_000;
/** A key of 1,024 bytes, each of them a reference, has up to 6,144. */
const ESCAPED_TEXT_MAX: number = 16 * 1024;

const entities: Readonly<Record<string, string>> = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };

interface OpenElement {
  readonly qualified: string;
  text: string;
  readonly children: XmlElement[];
}

/** Returns the outermost element, which must have this name. Fails with MalformedXML. */
export async function readXml(text: string, name: string): Promise<XmlElement> {
  const open: OpenElement[] = [{ qualified: "", text: "", children: [] }];
  let at = 0;
  let pausedAt = 0;
  for (let tags = 1; at < text.length; tags++) {
    if (tags > TAGS_MAX) throw malformed(); // xml/size-limits
    if (tags % TAGS_PER_SLICE === 0 || at - pausedAt > CHARACTERS_PER_SLICE) {
      pausedAt = at;
      await new Promise((resolve) => setImmediate(resolve));
    }
    const start = text.indexOf("<", at);
    const current = open.at(-1);
    if (current === undefined) throw malformed();
    current.text += decoded(text.slice(at, start < 0 ? text.length : start));
    if (start < 0) break;
    at = readMarkup(text, start, open);
  }
  const [outside] = open;
  const root = outside?.children[0];
  if (open.length !== 1 || outside?.children.length !== 1 || outside.text.trim() !== "") throw malformed();
  if (root?.name !== name) throw malformed();
  return root;
}

/** Parses the markup that begins with `<` at `start`. Returns its end offset. */
function readMarkup(text: string, start: number, open: OpenElement[]): number {
  if (text.startsWith("<!--", start)) return endOf(text, "-->", start + 4);
  if (text.startsWith("<?", start)) return endOf(text, "?>", start + 2);
  if (text.startsWith("<![CDATA[", start)) {
    const end = endOf(text, "]]>", start + 9);
    const current = open.at(-1);
    if (current !== undefined) current.text += text.slice(start + 9, end - 3);
    return end;
  }
  const end = endOf(text, ">", start + 1); // `>` is legal in an attribute value, but no client sends it
  const tag = text.slice(start + 1, end - 1);
  if (tag.startsWith("/")) {
    closeElement(open, tag.slice(1).trimEnd());
    return end;
  }
  const isEmpty = tag.endsWith("/");
  const [qualified = ""] = /^[A-Za-z_][\w.:-]*(?=$|[\s/])/.exec(tag) ?? [];
  if (qualified === "" || open.length > DEPTH_MAX) throw malformed(); // xml/no-entities: `<!DOCTYPE` has no such name
  open.push({ qualified, text: "", children: [] });
  if (isEmpty) closeElement(open, qualified);
  return end;
}

function closeElement(open: OpenElement[], qualified: string): void {
  const closed = open.pop();
  const parent = open.at(-1);
  if (closed === undefined || parent === undefined || closed.qualified !== qualified) throw malformed();
  const name = qualified.slice(qualified.indexOf(":") + 1);
  parent.children.push({ name, text: closed.text, children: closed.children });
}

function endOf(text: string, delimiter: string, from: number): number {
  const at = text.indexOf(delimiter, from);
  if (at < 0) throw malformed();
  return at + delimiter.length;
}

function decoded(text: string): string {
  if (!text.includes("&")) return text;
  if (text.length > ESCAPED_TEXT_MAX) throw malformed(); // xml/size-limits
  return text.replaceAll(/&([^;&]{0,10});?/g, (reference: string, name: string) => {
    const [, hex, decimal] = /^#(?:x([0-9a-fA-F]+)|(\d+))$/.exec(name) ?? [];
    const point = hex !== undefined ? Number.parseInt(hex, 16) : Number(decimal);
    const character = Object.hasOwn(entities, name)
      ? entities[name]
      : point >= 0 && point <= 0x10ffff
        ? String.fromCodePoint(point)
        : undefined;
    if (character === undefined || !reference.endsWith(";")) throw malformed();
    return character;
  });
}

const malformed = (): S3Error => new S3Error("MalformedXML");

// ---------------------------------------------------------------- accessors

export function childrenOf(parent: XmlElement, name: string): readonly XmlElement[] {
  return parent.children.filter((child) => child.name === name);
}

/** Fails with MalformedXML if there are several, because the others would be ignored. */
export function childOf(parent: XmlElement | undefined, name: string): XmlElement | undefined {
  if (parent === undefined) return undefined;
  const [child, second] = childrenOf(parent, name);
  if (second === undefined) return child;
  throw new S3Error("MalformedXML", `${parent.name} may have only one ${name}; nothing was changed`);
}

/** Fails with NotImplemented if the element has a child that is not in `names`, and that would be ignored. */
export function onlyChildren(parent: XmlElement | undefined, names: readonly string[]): void {
  const other = parent?.children.find(({ name }) => !names.includes(name));
  if (parent === undefined || other === undefined) return;
  throw new S3Error("NotImplemented", `${other.name} is not supported in ${parent.name}; nothing was changed`);
}

/** The text of a child, without spaces around it. Undefined: there is no such child. */
export function textOf(parent: XmlElement | undefined, name: string): string | undefined {
  return childOf(parent, name)?.text.trim();
}

/** Fails with MalformedXML if the child is missing. */
export function requiredText(parent: XmlElement, name: string): string {
  const text = textOf(parent, name);
  if (text === undefined) throw malformed();
  return text;
}

/** The text of a child as an integer of at least `min`. Fails with MalformedXML. */
export function numberOf(parent: XmlElement | undefined, name: string, min = 0): number | undefined {
  const text = textOf(parent, name);
  if (text === undefined) return undefined;
  const value = /^\d{1,15}$/.test(text) ? Number(text) : -1;
  if (value < min) throw malformed();
  return value;
}
