/**
 * The bidirectional Watch RPC. It stops sending events while the client does not read. A watcher exists only while the
 * caller may read all of its keys; the other watchers of the stream are not affected.
 */

import type { SliceMeter, Steps } from "../../base/slices.ts";
import { etcdErrors } from "../../coordination/etcd-error.ts";
import { type Event, WatchRequest, WatchResponse } from "../../coordination/messages.ts";
import { encodeRepeated } from "../../coordination/range-response.ts";
import type { EtcdKeyRange } from "../../coordination/store/mvcc.ts";
import { bytesOfName } from "../../coordination/store/record.ts";
import type { WatchHub } from "../../coordination/watch/watch-hub.ts";
import { sizeOfEvent } from "../../coordination/watch/watch-response.ts";
import type { WatchListener, WatchStream } from "../../coordination/watch/watch-stream.ts";
import { FRAME_HEADROOM } from "../../wire/grpc.ts";
import type { Method, StreamCall } from "../grpc/method.ts";
import { grpcStatus } from "../grpc/status.ts";
import { type EtcdCaller, etcdKeys } from "./etcd-caller.ts";
import { statusOf } from "./etcd-status.ts";
import { decode, onStream } from "./rpc.ts";

/** Larger values are encoded once for all watchers of a change: a thousand encodings would take seconds. */
const SHARED_BYTES_MIN = 8 * 1024;

/** Large events, each encoded as a response with only this event. All watchers of a change get the same object. */
const encodedEvents = new WeakMap<Event, Uint8Array>();

/** The events of a large revision, encoded in the same way. All watchers of the same keys get the same list. */
const encodedLists = new WeakMap<readonly Event[], readonly Uint8Array[]>();

function* prepare(events: readonly Event[], meter: SliceMeter): Steps<void> {
  if (encodedLists.has(events)) return;
  const encode = (some: readonly Event[]): Uint8Array => WatchResponse.encode({ events: some });
  encodedLists.set(events, yield* encodeRepeated(events, sizeOfEvent, encode, meter));
}

function send(call: StreamCall, response: WatchResponse): boolean {
  const { events } = response;
  const prepared = encodedLists.get(events);
  if (prepared === undefined && !events.some(isLarge))
    return call.sendFramed(WatchResponse.encode(response, FRAME_HEADROOM));
  // In protobuf, the concatenation of two encoded messages is one message with the repeated fields of both.
  const head = WatchResponse.encode({ ...response, events: [] }, FRAME_HEADROOM);
  return call.sendFramed(head, prepared ?? events.map(encodedEvent));
}

function isLarge({ kv, prevKv }: Event): boolean {
  return (kv?.value.length ?? 0) + (prevKv?.value.length ?? 0) >= SHARED_BYTES_MIN;
}

function encodedEvent(event: Event): Uint8Array {
  let bytes = encodedEvents.get(event);
  if (bytes === undefined) encodedEvents.set(event, (bytes = WatchResponse.encode({ events: [event] })));
  return bytes;
}

/** After `etcdserver: no leader`, etcd's Go client would end the watch instead of resuming it on another node. */
const UNHEALTHY = grpcStatus(etcdErrors.UNHEALTHY.grpc, etcdErrors.UNHEALTHY.text);

function mayWatch(caller: Pick<EtcdCaller, "may" | "denial">, keys: EtcdKeyRange): boolean {
  const resource =
    keys.type === "one"
      ? { key: bytesOfName(keys.name) }
      : { from: bytesOfName(keys.from), to: keys.to === undefined ? undefined : bytesOfName(keys.to) };
  if (caller.may("read", { type: "etcd", ...resource })) return true;
  caller.denial(); // for the audit log
  return false;
}

export function watchMethod(
  watches: Pick<WatchHub, "open">,
  caller: Pick<EtcdCaller, "may" | "denial" | "catchUp"> & Pick<WatchListener, "account">,
): Method {
  return {
    type: "bidi",
    open: (call) => {
      let isFull = false;
      let isCatchingUp = false;
      const fail = (error: unknown): void => {
        call.end(statusOf(error));
        stream.close();
      };
      /** Another node may have just granted the permission. Later requests wait, because responses are in order. */
      const requestLater = async (bytes: Uint8Array): Promise<void> => {
        isCatchingUp = true;
        call.pause();
        await caller.catchUp();
        isCatchingUp = false;
        stream.request(WatchRequest.decode(bytes));
        if (!isFull) call.resume();
      };
      const stream: WatchStream = watches.open({
        onResponse: (response) => {
          if (send(call, response)) return;
          // The send buffer is full. Until `drain`, events wait in the store. Reading requests stops too, because their
          // responses are sent even while the stream is paused.
          isFull = true;
          stream.pause();
          call.pause();
        },
        prepare,
        account: caller.account,
        mayWatch: (keys) => mayWatch(caller, keys),
        hasSpace: (response) => call.hasSpace(response),
        onFailure: (error) => call.end(statusOf(error)), // the hub has closed the stream
      });
      return {
        message: (bytes) => {
          const decoded = decode(WatchRequest, bytes);
          if (decoded.type === "rejected") {
            call.end(onStream(decoded.status));
            return stream.close();
          }
          const { requestUnion } = decoded.value;
          if (requestUnion?.type === "createRequest" && !caller.may("read", etcdKeys(requestUnion.value)))
            requestLater(new Uint8Array(bytes)).catch(fail);
          else stream.request(decoded.value);
        },
        halfClose: () => undefined, // as in etcd, watchers remain after the client half-closes
        drain: () => {
          isFull = false;
          stream.resume();
          if (!isCatchingUp) call.resume();
        },
        cancel: () => stream.close(),
        permissionsChanged: () => stream.cancelDenied?.(),
        leaderless: UNHEALTHY,
      };
    },
  };
}
