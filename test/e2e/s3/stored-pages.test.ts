/**
 * Stored files and foreign pages in a real browser: a stored file never runs in the node's origin, and a page of
 * another origin neither reads private files nor starts work.
 */
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { GetObjectCommand } from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../../../src/protocols/testing/memory-keyspace.ts";
import { S3Rig } from "../../../src/protocols/testing/s3-rig.ts";
import { chromiumPath, openBrowser } from "../lib/browser.ts";

const FILES = "/_althing/v1/files";
const RUN = "/_althing/v1/runs/1/job?ranges=a/b/0/1";
const ATTACK = `const request = new XMLHttpRequest(); request.open("POST", "/_althing/v1/users", false);
  request.send('{"name":"intruder","admin":true}');`;
const HTML = `<html xmlns="http://www.w3.org/1999/xhtml"><script>${ATTACK}</script></html>`;
const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"><script>${ATTACK}</script></svg>`;

whenInstalled(chromiumPath !== undefined, "stored pages need chromium", () =>
  describe.each([true, false])("in a cluster with users: %s", (hasUsers) => {
    let keyspace: MemoryKeyspace;
    let rig: S3Rig;
    let browser: Browser;
    let page: Page;
    let foreign: Server;
    let reads = 0;

    const store = async (key: string, type: string, body: string): Promise<void> => {
      const answer = await fetch(`${rig.endpoint}${FILES}/web/${key}`, {
        method: "PUT",
        headers: { "content-type": type },
        body,
      });
      expect(answer.status).toBe(200);
    };
    const presigned = (Key: string, more = {}): Promise<string> =>
      getSignedUrl(
        rig.client(hasUsers ? rig.admin : { id: "any", secret: "thing", user: "" }),
        new GetObjectCommand({ Bucket: "web", Key, ...more }),
      );
    /** Whether the current page can load the URL in such an element. */
    const loads = (tag: string, url: string): Promise<unknown> =>
      page.evaluate(`new Promise((resolve) => document.documentElement.append(Object.assign(
        document.createElement("${tag}"), { src: "${url}", onload: () => resolve(true), onerror: () => resolve(false) })))`);

    beforeAll(async () => {
      keyspace = memoryKeyspace();
      const runs = {
        async *read() {
          yield Uint8Array.of(++reads);
        },
      };
      rig = await S3Rig.open({ keyspace, hasUsers, runs });
      await (await fetch(`${rig.endpoint}${RUN}`)).bytes();
      expect(reads, "a client that is no browser starts the work").toBe(1);
      await rig.store.createBucket("web", { owner: "" });
      await store("config.js", "text/javascript", "var token = 'abc'");
      await store("image.svg", "image/svg+xml", SVG);
      foreign = createServer((_, response) => response.setHeader("content-type", "text/html").end("<p>"));
      await new Promise<void>((resolve) => foreign.listen(0, "127.0.0.1", resolve));
      browser = await openBrowser();
      page = await browser.newPage();
    });
    afterAll(async () => {
      await browser.close();
      foreign.close();
      await rig.close();
      await keyspace.close();
    });

    test("a stored file of any type runs no script in the node's origin", async () => {
      const urls = [await presigned("image.svg"), `${rig.endpoint}${FILES}/web/image.svg`];
      const types = ["png", "unknown/unknown", "application/unknown", "*/*", "text/xsl", "text/html", "image/png"];
      for (const [i, type] of types.entries()) {
        await store(`${i}`, type, HTML);
        urls.push(await presigned(`${i}`), `${rig.endpoint}${FILES}/web/${i}`);
      }
      urls.push(await presigned("6", { ResponseContentType: "text/html" }));
      for (const url of urls) {
        await page
          .goto(url)
          .catch((error: unknown) => expect(String(error)).toMatch(/Download is starting|ERR_ABORTED/));
        expect([url, rig.users.user("intruder"), await page.evaluate("window.origin")]).toEqual([
          url,
          undefined,
          "null",
        ]);
      }
    });

    test("a page of the node's origin cannot load a stored file as a script", async () => {
      await page.goto(`${rig.endpoint}/livez`);
      expect(await loads("img", `${FILES}/web/image.svg`)).toBe(true);
      for (const url of [`${FILES}/web/config.js`, await presigned("config.js")])
        expect(await loads("script", url)).toBe(false);
    });

    // Chromium sends no Fetch Metadata to an IPv4-mapped address, as to any plain HTTP address beyond loopback.
    test.each([
      ["localhost", "127.0.0.1"],
      ["127.0.0.1", "127.0.0.1"],
      ["localhost", "[::ffff:7f00:1]"],
    ])("a page at %s reads no private file and starts no work at %s", async (own, target) => {
      await page.goto(`http://${own}:${(foreign.address() as AddressInfo).port}/`);
      const node = rig.endpoint.replace("127.0.0.1", target);
      for (const prefix of [`${node}${FILES}`, node]) {
        expect([
          await loads("script", `${prefix}/web/config.js`),
          await loads("img", `${prefix}/web/image.svg`),
        ]).toEqual([false, false]);
      }
      const run = `${node}${RUN}`;
      await loads("img", run);
      await loads("iframe", run);
      await page.evaluate(`fetch("${run}", { mode: "no-cors" }).catch(() => undefined).then(() => undefined)`);
      expect([reads, await page.evaluate("typeof token")]).toEqual([1, "undefined"]);
      // Without users a signature proves nothing.
      expect(await loads("img", await presigned("image.svg"))).toBe(hasUsers);
    });
  }),
);
