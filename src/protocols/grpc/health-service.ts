/**
 * The standard gRPC health service, for load balancers and kubelets.
 * Source  grpc/grpc, doc/health-checking.md and grpc.health.v1.
 *
 * grpc-health/bounded-watches. A watch needs no credentials and never ends, so their number is limited. Further ones
 *     fail with UNIMPLEMENTED: after any other status a client would stop using this node (gRFC A17).
 */
import { BytesError } from "../../base/bytes.ts";
import { enumeration, field, message } from "../../base/protobuf.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { FRAME_HEADROOM } from "../../wire/grpc.ts";
import type { Service, StreamCall } from "./method.ts";
import { grpcStatus } from "./status.ts";

const ServingStatus = { UNKNOWN: 0, SERVING: 1, NOT_SERVING: 2, SERVICE_UNKNOWN: 3 } as const;
const HealthCheckRequest = message({ service: field(1, "string") });
const HealthCheckResponse = message({ status: enumeration(1, ServingStatus) });

const NOT_FOUND = grpcStatus(grpcCode.notFound, "unknown service");
const TOO_MANY = grpcStatus(grpcCode.unimplemented, "Cannot watch: this node has too many health watches; use Check");
const ENDED = { drain: () => undefined, cancel: () => undefined };
const POLL_MS = 1_000;

/** `known` are the names of the services. The empty name stands for the server as a whole. */
export function healthService(isServing: () => boolean, known: ReadonlySet<string>, watchesMax: number): Service {
  const watches = new Set<StreamCall>();
  const statusNow = (): number => (isServing() ? ServingStatus.SERVING : ServingStatus.NOT_SERVING);
  const isKnown = (service: string): boolean => service === "" || known.has(service);
  return {
    Check: {
      type: "unary",
      handle: (bytes, call) => {
        const service = serviceName(bytes);
        if (service === undefined) call.fail(MALFORMED);
        else if (!isKnown(service)) call.fail(NOT_FOUND);
        else call.replyFramed(HealthCheckResponse.encode({ status: statusNow() }, FRAME_HEADROOM));
      },
    },
    Watch: {
      type: "server-stream",
      open: (bytes, call) => {
        const service = serviceName(bytes);
        if (service === undefined || watches.size >= watchesMax) {
          call.end(service === undefined ? MALFORMED : TOO_MANY); // grpc-health/bounded-watches
          return ENDED;
        }
        watches.add(call);
        call.onCancel(() => watches.delete(call));
        // The closure must not retain the name, which can have megabytes.
        return watchHealth(call, isKnown(service) ? statusNow : unknownStatus);
      },
    },
  };
}

const MALFORMED = grpcStatus(grpcCode.internal, "grpc: error unmarshalling request: malformed HealthCheckRequest");

const unknownStatus = (): number => ServingStatus.SERVICE_UNKNOWN;

function serviceName(bytes: Uint8Array): string | undefined {
  try {
    return HealthCheckRequest.decode(bytes).service;
  } catch (error) {
    if (error instanceof BytesError) return undefined;
    throw error;
  }
}

/** Sends the status now, and again after each change. */
function watchHealth(call: StreamCall, status: () => number): { drain(): void; cancel(): void } {
  let sent: number | undefined;
  const sendChange = (): void => {
    const now = status();
    if (now === sent) return;
    sent = now;
    call.sendFramed(HealthCheckResponse.encode({ status: now }, FRAME_HEADROOM));
  };
  sendChange();
  const timer = setInterval(sendChange, POLL_MS).unref();
  return { drain: () => undefined, cancel: () => clearInterval(timer) };
}
