/** Channel binding. Real clients log in in `pg-connection.test.ts`. */
import { createHash, createHmac, pbkdf2Sync } from "node:crypto";
import { expect, test } from "vitest";
import { scramVerifier } from "../../access/scram-verifier.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { ScramExchange } from "./scram-exchange.ts";

const salt = new Uint8Array(16);
const verifier = await scramVerifier("secret", { salt, kernels, iterations: 1 });
const [ours, theirs] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
const PLUS = { mechanism: "SCRAM-SHA-256-PLUS", header: "p=tls-server-end-point,," };

interface Login {
  readonly mechanism?: string;
  readonly header?: string;
  /** The header in the final message. Default: the same. */
  readonly repeated?: string;
  /** The hash of the certificate that the client sees, and of the one that the server has. */
  readonly seen?: Buffer;
  readonly served?: Buffer;
  readonly password?: string;
  readonly proofBytes?: number;
}

/** Returns `ok`, or the code and the message of the error. */
function login(how: Login): string {
  const { mechanism = "SCRAM-SHA-256", header = "n,,", repeated = header, password = "secret" } = how;
  const parts = { user: "anna", kernels, random: new NodeRandom(), channelBinding: how.served };
  const exchange = new ScramExchange({ ...parts, verifier });
  const hmac = (key: Buffer, text: string): Buffer => createHmac("sha256", key).update(text).digest();
  try {
    const first = fromUtf8(exchange.first(mechanism, utf8(`${header}n=,r=abc`)));
    const binding = Buffer.concat([Buffer.from(repeated), how.seen ?? Buffer.alloc(0)]).toString("base64");
    const final = `c=${binding},${first.split(",")[0]}`;
    const key = hmac(pbkdf2Sync(password, salt, 1, 32, "sha256"), "Client Key");
    const signature = hmac(createHash("sha256").update(key).digest(), `n=,r=abc,${first},${final}`);
    const proof = Buffer.from(key.map((byte, i) => byte ^ (signature[i] ?? 0)));
    exchange.final(utf8(`${final},p=${proof.subarray(0, how.proofBytes).toString("base64")}`));
    return "ok";
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    return `${error.code} ${error.message}`;
  }
}

test.each<readonly [string, Login, RegExp]>([
  ["binding to our certificate", { ...PLUS, seen: ours, served: ours }, /^ok/],
  ["binding to an attacker's certificate", { ...PLUS, seen: theirs, served: ours }, /^08P01 .*binding check failed/],
  ["a wrong password", { ...PLUS, seen: ours, served: ours, password: "wrong" }, /^28P01/],
  ["a client without support", { served: ours }, /^ok/],
  ["a client with support, without TLS", { header: "y,," }, /^ok/],
  ["an offer that an attacker has removed", { header: "y,,", served: ours }, /^28000/],
  ["a flag that changes between the messages", { header: "y,,", repeated: "n,," }, /^08P01 .*binding check failed/],
  ["PLUS without TLS", { ...PLUS, seen: ours }, /^08P01 .*invalid SASL/],
  ["PLUS without binding", { ...PLUS, header: "n,,", served: ours }, /^08P01 malformed/],
  ["binding without PLUS", { header: PLUS.header, served: ours }, /^08P01 malformed/],
  ["another type of binding", { ...PLUS, header: "p=tls-unique,,", seen: ours, served: ours }, /^08P01 malformed/],
])("%s (scram/channel-bound)", (_, how, expected) => {
  expect(login(how)).toMatch(expected);
});

test("a short proof gets the same error whether or not the verifier matches, so it reveals no user", () => {
  expect(login({ proofBytes: 31 })).toMatch(/^08P01/);
  expect(login({ proofBytes: 31, password: "of a mock verifier" })).toBe(login({ proofBytes: 31 }));
});
