/** Calls an application callback. Its error becomes an uncaught exception, and does not affect other listeners. */
export function notify(listener: () => void): void {
  try {
    listener();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
