import { expect, test } from "vitest";
import { redactedUrl } from "./redacted-url.ts";

test.each([
  ["ftp://host:21/a", "ftp://host:21/a"],
  ["https://ada:secret@host/a?token=secret#secret", "https://***@host/a"],
  ["ada:secret@host:7400", "***@host:7400"],
  ["s3://key:se/cr@et@bucket/a", "s3://***@bucket/a"],
  ["https://ada:se?cret@host", "https://***@"],
  ["https://host/?mail=a@b&token=secret", "https://***@"],
])("redactedUrl() shows %s as %s", (text, shown) => {
  expect(redactedUrl(text)).toBe(shown);
});
