/** The error for a URL that is rejected does not repeat its password. */
import { expect, test } from "vitest";
import { canonicalUrl } from "../backup/format/node-backends.ts";
import { urlsOf } from "../client/endpoint-url.ts";
import { addressOf } from "../client/s3-client.ts";

test.each([
  ["an endpoint", () => urlsOf("https://ada:secret@host"), "endpoint https://***@host:"],
  ["a backup target", () => canonicalUrl("s3://key:secret@bucket/a"), "use s3://***@bucket/a as"],
  ["an S3 server", () => addressOf({ endpoint: "ftp://key:secret@host" }, "bucket"), "at ftp://***@host:"],
])("%s is shown without its credentials", (_, use, shown) => {
  expect(use).toThrow(shown);
});
