;; Decompresses Snappy for `page-codecs.ts`. `npm run generate` writes the module to `snappy-code.ts`.
;;
;; Memory
;;    0  where the next tag is
;;   64  the output, 64 spare bytes, the input, 64 spare bytes
;;
;; It copies whole words: the next tags overwrite the surplus, and no copy reads it.
(module
  (memory (export "memory") 64)

  ;; Continues the output at $at until it reaches $pause or the input ends. Returns its end, or 0 if a tag is invalid.
  (func (export "step") (param $at i32) (param $pause i32) (param $end i32) (param $inputEnd i32) (result i32)
    (local $next i32) (local $tag i32) (local $length i32) (local $width i32) (local $distance i32) (local $to i32)
    (local.set $next (i32.load (i32.const 0)))
    (block $invalid
      (block $done (loop $tags
        (br_if $done (i32.ge_u (local.get $next) (local.get $inputEnd)))
        (br_if $done (i32.ge_u (local.get $at) (local.get $pause)))
        (local.set $tag (i32.load8_u (local.get $next)))
        (local.set $length (i32.add (i32.shr_u (local.get $tag) (i32.const 2)) (i32.const 1)))
        (local.set $width (i32.and (local.get $tag) (i32.const 3)))

        ;; A literal. The end of a short one is checked after the loop, because the spare bytes cover it.
        (if (i32.eqz (local.get $width)) (then
          (if (i32.le_u (local.get $length) (i32.const 16)) (then
            (v128.store (local.get $at) (v128.load offset=1 (local.get $next)))
            (local.set $at (i32.add (local.get $at) (local.get $length)))
            (local.set $next (i32.add (i32.add (local.get $next) (local.get $length)) (i32.const 1)))
            (br $tags)))
          (local.set $next (i32.add (local.get $next) (i32.const 1)))
          (if (i32.gt_u (local.get $length) (i32.const 60)) (then
            (local.set $width (i32.sub (local.get $length) (i32.const 60)))
            (local.set $length (i32.add (i32.const 1) (i32.and (i32.load (local.get $next))
              (i32.shr_u (i32.const -1) (i32.sub (i32.const 32) (i32.shl (local.get $width) (i32.const 3)))))))
            (local.set $next (i32.add (local.get $next) (local.get $width)))
            (br_if $invalid (i32.or (i32.eqz (local.get $length)) (i32.gt_u (local.get $next) (local.get $inputEnd))))))
          (br_if $invalid (i32.gt_u (local.get $at) (local.get $end)))
          (br_if $invalid (i32.gt_u (local.get $length) (i32.sub (local.get $end) (local.get $at))))
          (br_if $invalid (i32.gt_u (local.get $length) (i32.sub (local.get $inputEnd) (local.get $next))))
          (memory.copy (local.get $at) (local.get $next) (local.get $length))
          (local.set $at (i32.add (local.get $at) (local.get $length)))
          (local.set $next (i32.add (local.get $next) (local.get $length)))
          (br $tags)))

        ;; A copy of at most 64 bytes. Distances of one and two bytes alternate at random, so no branch chooses.
        (local.set $distance (i32.load offset=1 (local.get $next)))
        (if (i32.eq (local.get $width) (i32.const 3))
          (then (local.set $width (i32.const 4)))
          (else
            (local.set $distance (select
              (i32.or (i32.and (local.get $distance) (i32.const 0xff))
                (i32.shl (i32.and (local.get $tag) (i32.const 0xe0)) (i32.const 3)))
              (i32.and (local.get $distance) (i32.const 0xffff))
              (i32.and (local.get $tag) (i32.const 1))))
            (local.set $length (select
              (i32.add (i32.and (i32.shr_u (local.get $tag) (i32.const 2)) (i32.const 7)) (i32.const 4))
              (local.get $length)
              (i32.and (local.get $tag) (i32.const 1))))))
        (local.set $next (i32.add (i32.add (local.get $next) (local.get $width)) (i32.const 1)))
        (br_if $invalid
          (i32.ge_u (i32.sub (local.get $distance) (i32.const 1)) (i32.sub (local.get $at) (i32.const 64))))
        (local.set $to (i32.add (local.get $at) (local.get $length)))
        (br_if $invalid (i32.gt_u (local.get $to) (local.get $end)))
        (if (i32.ge_u (local.get $distance) (i32.const 8))
          (then (loop $words
            (i64.store (local.get $at) (i64.load (i32.sub (local.get $at) (local.get $distance))))
            (br_if $words (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (local.get $to)))))
          (else (loop $bytes
            (i32.store8 (local.get $at) (i32.load8_u (i32.sub (local.get $at) (local.get $distance))))
            (br_if $bytes (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 1))) (local.get $to))))))
        (local.set $at (local.get $to))
        (br $tags)))
      (br_if $invalid (i32.gt_u (local.get $next) (local.get $inputEnd)))
      (br_if $invalid (i32.gt_u (local.get $at) (local.get $end)))
      (i32.store (i32.const 0) (local.get $next))
      (return (local.get $at)))
    (i32.const 0))
)
