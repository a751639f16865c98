/**
 * Jobs select the asynchronous path by how a function is declared, before its first call (design/jobs.md#the-engine).
 */
export const isAsync = (call: unknown): boolean => Object.prototype.toString.call(call) === "[object AsyncFunction]";
