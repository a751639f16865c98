import { describe, expect, test } from "vitest";
import { callFailure } from "../../cli/call-failure.ts";
import { etcdErrors } from "../../coordination/etcd-error.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { grpcTimeout } from "./connection.ts";
import { decodeGrpcMessage, GrpcError, grpcStatusName } from "./status.ts";

describe("decodeGrpcMessage()", () => {
  test("undoes percent-encoding, UTF-8 included", () => {
    expect(decodeGrpcMessage("a%20b%25 %E2%82%AC")).toBe("a b% €");
  });

  test("keeps malformed escapes as they are", () => {
    expect(decodeGrpcMessage("100% %zz %2")).toBe("100% %zz %2");
  });
});

test("grpcStatusName() writes names as the protocol does", () => {
  expect(grpcStatusName(4)).toBe("DEADLINE_EXCEEDED");
  expect(grpcStatusName(14)).toBe("UNAVAILABLE");
  expect(grpcStatusName(99)).toBe("STATUS99");
});

test("grpcTimeout() never has more than eight digits", () => {
  expect(grpcTimeout(1.2)).toBe("2m");
  expect(grpcTimeout(99_999_999)).toBe("99999999m");
  expect(grpcTimeout(2_147_483_647)).toBe("2147484S");
  expect(grpcTimeout(Number.MAX_SAFE_INTEGER)).toBe("99999999S");
});

describe("callFailure()", () => {
  const endpoint = "http://127.0.0.1:1";
  const exitOf = (code: number, message: string, progress: "not-sent" | "rejected" | "lost"): string =>
    callFailure(new GrpcError(code, message, { progress, endpoint }), [endpoint]).exit;

  test.each([
    ["not-sent", grpcCode.unavailable, "connection refused", "unreachable"],
    ["lost", grpcCode.deadlineExceeded, "no response within 5 ms", "timeout"],
    ["rejected", grpcCode.unavailable, "etcdserver: request timed out", "timeout"],
    ["lost", grpcCode.unavailable, "the connection broke", "failure"],
    ["rejected", grpcCode.notFound, "etcdserver: requested lease not found", "notFound"],
    ["rejected", grpcCode.failedPrecondition, "etcdserver: x", "conflict"],
    ["rejected", grpcCode.permissionDenied, "etcdserver: permission denied", "permission"],
    ["rejected", grpcCode.unauthenticated, "etcdserver: invalid auth token", "permission"],
    ["rejected", grpcCode.invalidArgument, "etcdserver: key is not provided", "usage"],
    ["rejected", grpcCode.unavailable, "etcdserver: no leader", "unhealthy"],
    ["rejected", grpcCode.invalidArgument, "etcdserver: key not found", "notFound"],
    ["rejected", grpcCode.outOfRange, "etcdserver: too large lease TTL", "usage"],
    ["rejected", grpcCode.outOfRange, "etcdserver: mvcc: required revision has been compacted", "conflict"],
    ["rejected", grpcCode.internal, "x", "failure"],
  ] as const)("%s %i %s: exit %s", (progress, code, message, exit) => {
    expect(exitOf(code, message, progress)).toBe(exit);
  });

  test.each([
    "COMPACTED",
    "FUTURE_REVISION",
    "KEY_NOT_FOUND",
    "LEARNER_NOT_READY",
    "LEASE_EXISTS",
    "LEASE_NOT_FOUND",
    "LEASE_TTL_TOO_LARGE",
    "MEMBER_NOT_FOUND",
    "MEMBER_NOT_LEARNER",
    "NO_LEADER",
    "NO_SPACE",
    "PEER_URL_EXISTS",
    "REQUEST_TOO_LARGE",
  ] as const)("%s has a next step, and etcd's own text", (name) => {
    const { grpc, text } = etcdErrors[name];
    const failure = callFailure(new GrpcError(grpc, text, { progress: "rejected", endpoint }), [endpoint]);
    expect(failure.message).toBe(`Cannot complete the request at ${endpoint}: ${text}`);
    expect(failure.next).toMatch(/\w/);
  });

  test("the cause that the node names comes before etcd's text", () => {
    const detail = "no majority: nodes 2 and 3 are unreachable";
    const error = new GrpcError(14, etcdErrors.NO_LEADER.text, { progress: "rejected", endpoint, detail });
    expect(callFailure(error, [endpoint])).toMatchObject({
      message: `Cannot complete the request at ${endpoint}: ${detail}`,
      next: expect.stringContaining("status"),
    });
  });

  test("a rejection that says what cannot be done is printed as it is", () => {
    const text = "Cannot remove node 3: it has parts of files";
    const error = new GrpcError(9, text, { progress: "rejected", endpoint });
    expect(callFailure(error, [endpoint]).message).toBe(text);
  });

  test("the error of a failed read does not mention writes", () => {
    const late = new GrpcError(grpcCode.deadlineExceeded, "no response within 5 ms", { progress: "lost", endpoint });
    const timedOut = new GrpcError(14, "etcdserver: request timed out", { progress: "rejected", endpoint });
    const broken = new GrpcError(14, "the connection broke", { progress: "lost", endpoint });
    expect(callFailure(late, [endpoint]).message).toContain("; a write may still happen");
    for (const error of [late, timedOut, broken]) {
      const failure = callFailure(GrpcError.ofRead(error), [endpoint]);
      expect([failure.exit, failure.code]).toEqual(
        error === broken ? ["failure", "UNAVAILABLE"] : ["timeout", expect.any(String)],
      );
      expect(failure.line).not.toMatch(/write|OUTCOME/);
    }
  });

  test("a lost write is reported as unknown, never as failed", () => {
    const failure = callFailure(new GrpcError(14, "broke", { progress: "lost", endpoint }), [endpoint]);
    expect(failure.code).toBe("OUTCOME_UNKNOWN");
    expect(failure.message).toContain("may or may not have happened");
  });
});
