/**
 * Forwards the events of a node in another thread to the application's observer.
 * Owns    the events that the application has not received yet.
 *
 * event-calls/ordered-or-skipped. The observer receives the events in order. While the application is too slow, events
 *     are dropped, and an `events-skipped` event in their place reports how many.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { notify } from "../base/notify.ts";
import type { ObservedEvent, Observer } from "../ports/observer.ts";
import type { PortCaller, ServedCall } from "./call-port.ts";
import { decodeData, encodeData, toSerializable } from "./error-wire.ts";

/** An application that blocks its event loop for a few seconds still receives all events. */
const EVENT_BYTES_MAX = 4 * 1024 * 1024;

/** Delivers events to `observer` until the node has closed, or its thread has ended. */
export async function forwardEvents(port: PortCaller<"events">, observer: Observer): Promise<void> {
  for (;;) {
    // Other calls report why the thread ended
    const response = await port.call("events", EMPTY_BYTES).catch(() => EMPTY_BYTES);
    if (response.length === 0) return;
    const events = new ByteReader(response);
    while (events.remaining > 0) {
      const event = decodeData<ObservedEvent>(events.bytes());
      notify(() => observer.observe(event));
    }
  }
}

/** The server side. */
export class EventQueue implements Observer {
  #events = new ByteWriter();
  #skipped = 0;
  #waiting: ServedCall | undefined;
  #isScheduled = false;
  #isClosed = false;

  observe(event: ObservedEvent): void {
    if (this.#events.length >= EVENT_BYTES_MAX) {
      this.#skipped++;
      return;
    }
    this.#reportSkipped();
    this.#events.bytes(encodeData(toSerializable(event)));
    this.#schedule();
  }

  /** Responds with the queued events, or waits for the next event. */
  take(call: ServedCall): void {
    this.#waiting = call;
    this.#respond();
  }

  /** Ends the stream: from now on calls get an immediate response, which is empty after the last event. */
  close(): void {
    this.#isClosed = true;
    this.#respond();
  }

  #reportSkipped(): void {
    if (this.#skipped === 0) return;
    const event: ObservedEvent = { type: "events-skipped", level: "warn", count: this.#skipped };
    this.#skipped = 0;
    this.#events.bytes(encodeData(event));
  }

  /** Schedules one response for all events of an event-loop iteration. */
  #schedule(): void {
    if (this.#isScheduled || this.#waiting === undefined) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#respond();
    });
  }

  #respond(): void {
    const call = this.#waiting;
    if (call === undefined || (this.#events.length === 0 && !this.#isClosed)) return;
    this.#reportSkipped();
    const events = this.#events.finish();
    this.#events = new ByteWriter();
    this.#waiting = undefined;
    call.respond(events);
  }
}
