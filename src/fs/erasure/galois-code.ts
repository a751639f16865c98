/** Written by scripts/generate.ts from galois.wat; a test compares the two. */
export const galoisCode: string =
  "AGFzbQEAAAABCAFgBH9/f38AAwIBAAUDAQADBxgCBm1lbW9yeQIAC211bHRpcGx5QWRkAAAKbAFqAgR7AX8gAP0ABAAhBCAA/QAEECEFQQ/9DyEGIAEgA2ohCANAIAH9AAQAIQcgAiAC/QAEACAEIAcgBv1O/Q4gBSAHQQT9jQEgBv1O/Q79Uf1R/QsEACACQRBqIQIgAUEQaiIBIAhJDQALCw==";
