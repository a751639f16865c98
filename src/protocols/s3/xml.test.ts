import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { readXml, type XmlElement } from "../../wire/aws/xml-reader.ts";
import { element, field, quoted, type Xml, xmlDocument, xmlTime } from "../../wire/aws/xml-writer.ts";

const codeOf = (text: string): Promise<unknown> =>
  readXml(text, "A").then(
    () => "read",
    (error: { readonly code: unknown }) => error.code,
  );

describe("readXml()", () => {
  test("reads elements, text, references, CDATA, comments and namespaces", async () => {
    const text = `<?xml version="1.0"?>\n<!-- a > b --><s:A xmlns:s="urn:x" s:y='1'>
      <B> &lt;&amp;&gt;&quot;&apos;&#65;&#x1F600; </B><C/><D a="b" /><B><![CDATA[<&]]> and</B></s:A>\n`;
    const { name, children } = await readXml(text, "A");
    expect(name).toBe("A");
    expect(children.map((child) => [child.name, child.text])).toEqual([
      ["B", " <&>\"'A😀 "],
      ["C", ""],
      ["D", ""],
      ["B", "<& and"],
    ]);
  });

  test.each([
    ["a document type: xml/no-entities", '<!DOCTYPE A [<!ENTITY a "aaaa">]><A>&a;</A>'],
    ["an unknown entity", "<A>&a;</A>"],
    ["an entity without an end", "<A>&amp</A>"],
    ["a character that does not exist", "<A>&#x110000;</A>"],
    ["another outermost element", "<B/>"],
    ["two of them", "<A/><A/>"],
    ["text outside", "<A/>x"],
    ["an element that is not closed", "<A><B></A>"],
    ["a tag that is not closed", "<A"],
    ["a wrong end", "<A></B>"],
    ["an end without a beginning", "</A>"],
    ["a depth without an end", "<A>".repeat(100_000)],
    ["more tags than any request has", `<A>${"<B/>".repeat(200_000)}</A>`],
    ["more references than any key has", `<A>${"&amp;".repeat(4_000)}</A>`],
    ["nothing", ""],
    ["JSON", '{"a":1}'],
  ])("rejects %s", async (_, text) => {
    expect(await codeOf(text)).toBe("MalformedXML");
  });

  test("xml/yields: gives way to other work", async () => {
    let turns = 0;
    let isOver = false;
    const other = (): void => {
      turns++;
      if (!isOver) setImmediate(other);
    };
    setImmediate(other);
    const { children } = await readXml(`<A>${"<B>1</B>".repeat(10_000)}</A>`, "A");
    isOver = true;
    expect(children).toHaveLength(10_000);
    expect(turns).toBeGreaterThan(20);
  });

  test("xmlTime() writes what Date does, and quoted() what S3 writes for an ETag", () => {
    for (const ms of [0, 7, 999, 1_000, 1_766_577_600_010, 1_766_577_600_999, 1_766_577_599_999, 1_766_577_600_010]) {
      expect(xmlTime(ms)).toBe(new Date(ms).toISOString());
    }
    expect(quoted("ETag", "a&b")).toBe("<ETag>&quot;a&amp;b&quot;</ETag>");
  });

  test("reads what the writer writes, whatever the text", async () => {
    const text = fc.string({ unit: "binary", maxLength: 20 });
    const tree: fc.Arbitrary<Xml> = fc.oneof(
      text.map((value) => field("T", value)),
      fc.array(text, { maxLength: 4 }).map((values) =>
        element(
          "L",
          values.map((value) => field("V", value)),
        ),
      ),
    );
    const asText = ({ name, text: own, children }: XmlElement): unknown => [name, own, ...children.map(asText)];
    await fc.assert(
      fc.property(text, fc.array(tree, { maxLength: 3 }), async (value, more) => {
        const root = await readXml(xmlDocument("A", field("T", value), more), "A");
        expect(asText(root.children[0] ?? root)).toEqual(["T", value]);
        expect(root.children).toHaveLength(1 + more.length);
      }),
      { numRuns: 50 },
    );
  });
});
