/** An input can name a host, such as the source of an import. Connections from this thread stay on this machine. */
import { Socket } from "node:net";

const LOOPBACK = /^(?:localhost|::1|127(?:\.\d{1,3}){3})$/;

/** `net.connect` passes its arguments as one array. */
function hostIn(args: readonly unknown[]): unknown {
  const [first, second] = args.flat();
  return typeof first === "object" && first !== null ? Reflect.get(first, "host") : second;
}

export function refuseOtherHosts(): void {
  const connect = Reflect.get(Socket.prototype, "connect");
  Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
    const host = hostIn(args);
    if (typeof host !== "string" || LOOPBACK.test(host)) return Reflect.apply(connect, this, args) as Socket;
    const error = Object.assign(new Error(`connect ECONNREFUSED ${host}`), { code: "ECONNREFUSED" });
    process.nextTick(() => this.destroy(error));
    return this;
  };
}
