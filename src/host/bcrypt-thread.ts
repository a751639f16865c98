/** The thread of `bcrypt-pool.ts`. */
import { parentPort } from "node:worker_threads";
import { hashSync } from "bcryptjs";

parentPort?.on("message", ([password, salt]: readonly [string, string]) => {
  parentPort?.postMessage(hashSync(password, salt));
});
