;; The inner loop of `folded-crc32.ts`, which explains the offsets and lays out the memory.
;; `npm run generate` writes the module to `fold-code.ts`.
(module
  (memory (export "memory") 2)

  ;; XORs each byte at $target with four bytes at $source: the corresponding one, and those 712, 936 and 1240 after it.
  ;; $length is a positive multiple of 32.
  (func (export "fold") (param $source i32) (param $target i32) (param $length i32)
    (local $end i32)
    (local.set $end (i32.add (local.get $source) (local.get $length)))
    (loop $next
      (v128.store offset=0 (local.get $target)
        (v128.xor (v128.load offset=0 (local.get $target))
          (v128.xor
            (v128.xor (v128.load offset=0 (local.get $source)) (v128.load offset=712 (local.get $source)))
            (v128.xor (v128.load offset=936 (local.get $source)) (v128.load offset=1240 (local.get $source))))))
      (v128.store offset=16 (local.get $target)
        (v128.xor (v128.load offset=16 (local.get $target))
          (v128.xor
            (v128.xor (v128.load offset=16 (local.get $source)) (v128.load offset=728 (local.get $source)))
            (v128.xor (v128.load offset=952 (local.get $source)) (v128.load offset=1256 (local.get $source))))))
      (local.set $target (i32.add (local.get $target) (i32.const 32)))
      (br_if $next (i32.lt_u (local.tee $source (i32.add (local.get $source) (i32.const 32))) (local.get $end))))))
