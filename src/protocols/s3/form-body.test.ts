import { describe, expect, test } from "vitest";
import { FormBody } from "./form-body.ts";
import type { ByteSource } from "./s3-request.ts";

const type = 'multipart/form-data; boundary="x-y"';
const file = "a\r\n--x-\r\n--x\r\n\r\n"; // almost the boundary, several times
const form = [
  "--x-y",
  'Content-Disposition: form-data; name="Key"',
  "",
  "photos/${filename}",
  "--x-y",
  'Content-Disposition: form-data; name="file"; filename="C:\\dir\\a.jpg"',
  "Content-Type: image/jpeg",
  "",
  file,
  "--x-y--",
  "",
].join("\r\n");

/** The bytes, cut into parts of this size. */
function sourceOf(text: string, size: number): ByteSource & { readonly left: () => number } {
  let rest = Buffer.from(text);
  return {
    left: () => rest.length,
    next: () => {
      const part = rest.subarray(0, size);
      rest = rest.subarray(size);
      return Promise.resolve(part.length === 0 ? undefined : part);
    },
  };
}

async function restOf(body: ByteSource): Promise<string> {
  const parts: Uint8Array[] = [];
  for (let part = await body.next(); part !== undefined; part = await body.next()) parts.push(part);
  return Buffer.concat(parts).toString();
}

describe("FormBody", () => {
  test.each([1, 2, 3, 7, 50, 10_000])("gives fields and file in parts of %i bytes", async (size) => {
    const body = new FormBody(sourceOf(form, size), type);
    // biome-ignore lint/suspicious/noTemplateCurlyInString: S3's own notation
    expect(await body.fields()).toEqual(
      new Map([
        ["key", "photos/${filename}"],
        ["filename", "a.jpg"],
      ]),
    );
    expect(await restOf(body)).toBe(file);
  });

  test("accepts names without quotes, as .NET sends them", async () => {
    const text = form
      .replace('"Key"', "Key")
      .replace(/name="file".*/, "name=file; filename=a.jpg; filename*=utf-8''a.jpg");
    const expected = await new FormBody(sourceOf(form, 100), type).fields();
    expect(await new FormBody(sourceOf(text, 100), type).fields()).toEqual(expected);
  });

  test("only CR and LF end a header", async () => {
    const text = form.replace(/name="file".*/, 'name="file"; filename="a\u2028b.jpg"');
    expect((await new FormBody(sourceOf(text, 100), type).fields()).get("filename")).toBe("a\u2028b.jpg");
  });

  test("removes the directories of a file name that contain a Unicode line separator", async () => {
    const text = form.replace("dir", "a\u2028b/c");
    expect((await new FormBody(sourceOf(text, 100), type).fields()).get("filename")).toBe("a.jpg");
  });

  test("s3-form/bounded-memory: does not read fields without an end", async () => {
    const source = sourceOf(form.replace("photos/", "p".repeat(10_000_000)), 10_000);
    await expect(new FormBody(source, type).fields()).rejects.toMatchObject({ code: "MalformedPOSTRequest" });
    expect(source.left()).toBeGreaterThan(9_900_000);
  });

  test.each([
    ["no boundary", form, "multipart/form-data"],
    ["another boundary", form, "multipart/form-data; boundary=z"],
    ["no file", form.slice(0, form.indexOf("--x-y\r\n", 10)).concat("--x-y--\r\n"), type],
    ["an end in the fields", form.slice(0, 30), type],
  ])("rejects a body with %s", async (_, text, contentType) => {
    await expect((async () => new FormBody(sourceOf(text, 100), contentType).fields())()).rejects.toMatchObject({
      code: "MalformedPOSTRequest",
    });
  });

  test("rejects a file without an end", async () => {
    const body = new FormBody(sourceOf(form.slice(0, -20), 100), type);
    await body.fields();
    await expect(restOf(body)).rejects.toMatchObject({ code: "MalformedPOSTRequest" });
  });
});
