/**
 * The seccomp filter of the job sandbox, as a classic BPF program for bubblewrap's `--seccomp`.
 * Source  seccomp(2), "Filters"; keyrings(7); the kernel's tables of system calls.
 *
 * sandbox/no-keyrings. A task cannot use the kernel's keyrings, which no namespace separates from those of the node's
 *     session. They may hold Kerberos tickets and the keys of encrypted file systems.
 */

/** By `AUDIT_ARCH_*`: the number of `add_key`. `request_key` and `keyctl` follow it. */
const ADD_KEY: readonly (readonly [arch: number, call: number])[] = [
  [0xc000_003e, 248], // x86-64
  [0x4000_0003, 286], // i386
  [0xc000_00b7, 217], // AArch64
  [0x4000_0028, 309], // Arm
];
/** The x32 ABI has the architecture and these numbers of x86-64, with this bit. */
const X32_BIT = 0x4000_0000;

const [LOAD, AND, JUMP_IF_EQUAL, JUMP_IF_AT_LEAST, RETURN] = [0x20, 0x54, 0x15, 0x35, 0x06];
/** Offsets in `struct seccomp_data`. */
const [CALL, ARCH] = [0, 4];
const ALLOW = 0x7fff_0000;
const FAIL_WITH_EACCES = 0x0005_0000 | 13;

/** A jump skips `ifTrue` or `ifFalse` instructions. */
type Instruction = readonly [code: number, operand: number, ifTrue?: number, ifFalse?: number];

/** In the byte order of this machine. */
export function syscallFilter(): Uint8Array {
  const program = ADD_KEY.flatMap(([arch, call]): readonly Instruction[] => [
    [LOAD, ARCH],
    [JUMP_IF_EQUAL, arch, 0, 5],
    [LOAD, CALL],
    [AND, ~X32_BIT],
    [JUMP_IF_AT_LEAST, call, 0, 2],
    [JUMP_IF_AT_LEAST, call + 3, 1, 0],
    [RETURN, FAIL_WITH_EACCES],
  ]);
  program.push([RETURN, ALLOW]);
  const bytes = new Uint8Array(8 * program.length);
  program.forEach(([code, operand, ifTrue = 0, ifFalse = 0], i) => {
    new Uint16Array(bytes.buffer)[4 * i] = code;
    bytes.set([ifTrue, ifFalse], 8 * i + 2);
    new Uint32Array(bytes.buffer)[2 * i + 1] = operand;
  });
  return bytes;
}
