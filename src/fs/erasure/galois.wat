;; Multiplies bytes by a constant in GF(256), sixteen at a time. `combine-simd.ts` lays out the memory.
;; `npm run generate` writes the module to `galois-code.ts`.
;;
;; A product is the sum of the products of the two halves of a byte. Each half has sixteen values, so a swizzle looks it up
;; (Plank, Greenan & Miller 2013, "Screaming fast Galois field arithmetic using Intel SIMD instructions").
(module
  (memory (export "memory") 3)

  ;; Adds the products of the bytes at $source to those at $target. $table has the products of 0 to 15, and then of 0, 16, … 240.
  ;; $length is at least 1, and is rounded up to a multiple of 16.
  (func (export "multiplyAdd") (param $table i32) (param $source i32) (param $target i32) (param $length i32)
    (local $low v128) (local $high v128) (local $mask v128) (local $bytes v128) (local $end i32)
    (local.set $low (v128.load (local.get $table)))
    (local.set $high (v128.load offset=16 (local.get $table)))
    (local.set $mask (i8x16.splat (i32.const 15)))
    (local.set $end (i32.add (local.get $source) (local.get $length)))
    (loop $next
      (local.set $bytes (v128.load (local.get $source)))
      (v128.store (local.get $target)
        (v128.xor (v128.load (local.get $target))
          (v128.xor
            (i8x16.swizzle (local.get $low) (v128.and (local.get $bytes) (local.get $mask)))
            (i8x16.swizzle (local.get $high) (v128.and (i16x8.shr_u (local.get $bytes) (i32.const 4)) (local.get $mask))))))
      (local.set $target (i32.add (local.get $target) (i32.const 16)))
      (br_if $next (i32.lt_u (local.tee $source (i32.add (local.get $source) (i32.const 16))) (local.get $end))))))
