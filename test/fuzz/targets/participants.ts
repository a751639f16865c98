/** The handlers that services embed to take part in two-phase commit and in sagas. Requests are mutated, then signed. */
import type { MessageSignature, SignedRequest } from "../../../src/access/message-signature.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { MemoryCluster } from "../../../src/database/testing/memory-database.ts";
import { NodeRandom } from "../../../src/host/node-random.ts";
import { NodeOutbound } from "../../../src/host/outbound/node-outbound.ts";
import { branchSignature } from "../../../src/saga/http/branch-protocol.ts";
import { responseOf, type ServiceResponse } from "../../../src/saga/participant/participant.ts";
import { MemoryBarrier } from "../../../src/saga/participant/testing/memory-barrier.ts";
import { databaseStore } from "../../../src/tm/http/branch-store.ts";
import { ParticipantService } from "../../../src/tm/http/participant.ts";
import { transactionSignature } from "../../../src/tm/http/protocol.ts";
import { SECRET } from "../../../src/tm/http/testing/stock-service.ts";
import { formatTxId, formatXid } from "../../../src/tm/xid.ts";
import { headerText } from "../lib/connection.ts";
import { mutateBytes, mutateJson, mutateText } from "../lib/mutate.ts";
import { checkMessage, kindOf, type Outcome, type Probe, type Target } from "../lib/target.ts";

const INPUT = { item: "é", count: 2, more: [1.5, null, { a: "b" }] };

function bodyOf(random: Prng, value: object): Uint8Array {
  const bytes = Buffer.from(random.chance(0.5) ? mutateJson(random, value) : JSON.stringify(value));
  return random.chance(0.05) ? mutateBytes(random, bytes) : bytes;
}

function withMutatedHeader(random: Prng, request: SignedRequest): SignedRequest {
  const [name, value = ""] = random.pick([...Object.entries(request.headers), ["host", "a"]]);
  return { ...request, headers: { ...request.headers, [name]: headerText(mutateText(random, value)) } };
}

/** Signs the request, and sometimes damages the signature. */
function signed(
  probe: Probe,
  random: Prng,
  signature: MessageSignature,
  request: SignedRequest,
  nowMs: number,
): SignedRequest {
  const valid = { ...request, headers: { ...request.headers, ...signature.sign(request, SECRET, nowMs) } };
  const sent = random.chance(0.1) ? withMutatedHeader(random, valid) : valid;
  probe.sending(`${sent.method} ${sent.target} ${Buffer.from(sent.body).toString()} ${JSON.stringify(sent.headers)}`);
  return sent;
}

/** Status 500 is reported through `onError`. */
function outcomeOf(name: string, { status, body }: ServiceResponse): Outcome {
  if (status >= 400) checkMessage(body);
  const reason = status < 400 ? "" : kindOf(/"reason":"([^"]*)/.exec(body)?.[1] ?? "");
  return { isAccepted: status < 400, name: `${name} ${status} ${reason}` };
}

const onErrorOf = (probe: Probe) => (error: unknown) =>
  probe.fault(`status 500: ${error instanceof Error ? error.stack : String(error)}`);

export const twoPhaseCommit: Target = (probe) => {
  const { db, link } = new MemoryCluster();
  const echo = {
    call: ({ input }: { readonly input: unknown }) => input,
    commit: () => undefined,
    rollback: () => undefined,
  };
  const service = new ParticipantService(
    { clock: link.clock, random: new NodeRandom(), outbound: new NodeOutbound() },
    { store: databaseStore(db), secret: SECRET, onError: onErrorOf(probe) },
    { reserve: echo, count: { call: () => 1 } },
  );
  let sequence = 1;
  return Promise.resolve({
    run: async (random) => {
      if (random.chance(0.2)) sequence++;
      const xid = formatXid(formatTxId({ log: "3fa85f64", epoch: "00000007c1d2e3f4", sequence }), 1);
      const call = { operation: random.pick(["reserve", "count"]), input: INPUT, timeoutMs: 1_000 };
      const [method, path, value] = random.pick<readonly [string, string, object]>([
        ...[1, 1, 2, 3].map((number) => ["POST", `/branches/${xid}/calls/${number}`, call] as const),
        ...[[1], [1, 2]].map((calls) => ["POST", `/branches/${xid}/prepare`, { calls }] as const),
        ...["commit", "rollback"].map((phase) => ["POST", `/branches/${xid}/${phase}`, {}] as const),
        ["GET", random.pick([`/branches/${xid}`, `/branches?after=${xid}`, "/identity"]), {}],
      ]);
      const target = random.chance(0.15) ? headerText(mutateText(random, path)) : path;
      const request = { method, target, headers: {}, body: bodyOf(random, value) };
      const response = await service.respond(signed(probe, random, transactionSignature, request, link.clock.wallMs()));
      return outcomeOf(path.replace(xid, ""), response);
    },
    check: async () => {
      await link.clock.advance(2_000);
      await service.sweep(new AbortController().signal);
      const request = { method: "GET", target: "/branches", headers: {}, body: new Uint8Array(0) };
      const headers = transactionSignature.sign(request, SECRET, link.clock.wallMs());
      const { status } = await service.respond({ ...request, headers });
      if (status !== 200) throw new Error(`the list of branches has the status ${status}`);
    },
    close: () => Promise.resolve(),
  });
};

const NOW_MS = 1_800_000_000_000;

export const saga: Target = (probe) => {
  const handlers = { action: ({ key }: { readonly key: string }) => ({ key }), compensate: () => undefined };
  let barrier = new MemoryBarrier();
  const respond = (request: SignedRequest): Promise<ServiceResponse> =>
    responseOf(request, { secret: SECRET, barrier, onError: onErrorOf(probe) }, handlers, NOW_MS);
  const requestOf = (run: number, op: string): SignedRequest => ({
    ...{ method: "POST", target: "/reserve?a=1", body: new Uint8Array(0) },
    headers: { "saga-run": `r%C3%A9${run}`, "saga-branch": "b", "saga-op": op, "idempotency-key": `"r%C3%A9${run}/b"` },
  });
  return Promise.resolve({
    run: async (random) => {
      const op = random.pick(["action", "compensate"]);
      const valid = { ...requestOf(random.below(50), op), body: bodyOf(random, INPUT) };
      const request = random.chance(0.5) ? withMutatedHeader(random, valid) : valid;
      return outcomeOf(op, await respond(signed(probe, random, branchSignature, request, NOW_MS)));
    },
    check: async () => {
      const request = requestOf(-1, "action");
      const { status } = await respond({
        ...request,
        headers: { ...request.headers, ...branchSignature.sign(request, SECRET, NOW_MS) },
      });
      if (status !== 200) throw new Error(`an action has the status ${status}`);
      barrier = new MemoryBarrier(); // it copies all its rows for each request
    },
    close: () => Promise.resolve(),
  });
};
