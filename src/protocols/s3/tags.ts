/** Tags of buckets and objects. Source: "Categorizing your storage using tags" of the Amazon S3 user guide. */
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childOf, childrenOf, readXml, type XmlElement } from "../../wire/aws/xml-reader.ts";
import { element, field, xmlDocument } from "../../wire/aws/xml-writer.ts";

const countMax = { object: 10, bucket: 50 };

/** Fails with InvalidTag. */
export function checkTags(
  pairs: readonly (readonly [string, string])[],
  of: keyof typeof countMax,
): Readonly<Record<string, string>> {
  if (pairs.length > countMax[of]) {
    throw new S3Error(
      "InvalidTag",
      `${of === "object" ? "Object" : "Bucket"} tags cannot be greater than ${countMax[of]}`,
    );
  }
  const names = new Set(pairs.map(([name]) => name));
  if (names.size < pairs.length) throw new S3Error("InvalidTag", "Cannot provide multiple Tags with the same key");
  for (const [name, value] of pairs) {
    if (name === "" || name.length > 128 || name.startsWith("aws:")) {
      throw new S3Error("InvalidTag", "The TagKey you have provided is invalid");
    }
    if (value.length > 256) throw new S3Error("InvalidTag", "The TagValue you have provided is invalid");
  }
  return Object.fromEntries(pairs);
}

/** Fails with MalformedXML, InvalidTag. */
export async function readTags(text: string, of: keyof typeof countMax): Promise<Readonly<Record<string, string>>> {
  const root = await readXml(text, "Tagging");
  const set = childOf(root, "TagSet");
  if (set === undefined) throw new S3Error("MalformedXML");
  return tagsIn(set, of);
}

/** The `Tag` children of an element. Fails with InvalidTag. */
export function tagsIn(set: XmlElement, of: keyof typeof countMax): Readonly<Record<string, string>> {
  const pairs = childrenOf(set, "Tag").map(
    (tag) => [childOf(tag, "Key")?.text ?? "", childOf(tag, "Value")?.text ?? ""] as const,
  );
  return checkTags(pairs, of);
}

export function tagsDocument(tags: Readonly<Record<string, string>>): string {
  const pairs = Object.entries(tags).map(([name, value]) => element("Tag", field("Key", name), field("Value", value)));
  return xmlDocument("Tagging", element("TagSet", pairs));
}
