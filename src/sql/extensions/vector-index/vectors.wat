;; The inner loops of the vector index. They use no relaxed SIMD, so all machines compute the same bits.
;; A vector has a multiple of 128 dimensions.
(module
  (memory (export "memory") 1)

  (func $sum (param $x v128) (result f32)
    (f32.add
      (f32.add (f32x4.extract_lane 0 (local.get $x)) (f32x4.extract_lane 1 (local.get $x)))
      (f32.add (f32x4.extract_lane 2 (local.get $x)) (f32x4.extract_lane 3 (local.get $x)))))

  ;; Converts f32 to i16 with about the norm `norm`, and returns their own norm.
  (func (export "shorts") (param $from i32) (param $end i32) (param $norm f32) (param $out i32) (result f32)
    (local $at i32) (local $x v128) (local $squares v128) (local $own f32)
    (local.set $at (local.get $from))
    (loop $each_4
      (local.set $x (v128.load (local.get $at)))
      (local.set $squares (f32x4.add (local.get $squares) (f32x4.mul (local.get $x) (local.get $x))))
      (br_if $each_4 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))
    (local.set $own (f32.max (f32.sqrt (call $sum (local.get $squares))) (f32.const 1e-15)))
    (local.set $x (f32x4.splat (f32.div (local.get $norm) (local.get $own))))
    (loop $each_8
      (v128.store (local.get $out) (i16x8.narrow_i32x4_s
        (i32x4.trunc_sat_f32x4_s (f32x4.mul (v128.load (local.get $from)) (local.get $x)))
        (i32x4.trunc_sat_f32x4_s (f32x4.mul (v128.load offset=16 (local.get $from)) (local.get $x)))))
      (local.set $out (i32.add (local.get $out) (i32.const 16)))
      (br_if $each_8 (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 32))) (local.get $end))))
    (local.get $own))

  ;; Subtracts `scale` times the i16 at `shorts` from the f32, in place. Returns the largest magnitude.
  (func (export "subtract") (param $at i32) (param $end i32) (param $shorts i32) (param $scale f32) (result f32)
    (local $x v128) (local $factor v128) (local $largest v128)
    (local.set $factor (f32x4.splat (local.get $scale)))
    (loop $each_4
      (v128.store (local.get $at) (local.tee $x (f32x4.sub (v128.load (local.get $at))
        (f32x4.mul (f32x4.convert_i32x4_s (v128.load16x4_s (local.get $shorts))) (local.get $factor)))))
      (local.set $largest (f32x4.pmax (local.get $largest) (f32x4.abs (local.get $x))))
      (local.set $shorts (i32.add (local.get $shorts) (i32.const 8)))
      (br_if $each_4 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))
    (f32.max
      (f32.max (f32x4.extract_lane 0 (local.get $largest)) (f32x4.extract_lane 1 (local.get $largest)))
      (f32.max (f32x4.extract_lane 2 (local.get $largest)) (f32x4.extract_lane 3 (local.get $largest)))))

  ;; Writes a bit for each f32, which is 1 if its sign is +. Then it writes the sums of their squares and magnitudes.
  (func (export "signs") (param $at i32) (param $end i32) (param $out i32)
    (local $x v128) (local $y v128) (local $squares v128) (local $magnitudes v128)
    (loop $each_8
      (local.set $x (v128.load (local.get $at)))
      (local.set $y (v128.load offset=16 (local.get $at)))
      (i32.store8 (local.get $out) (i32.xor (i32.const 255)
        (i32.or (i32x4.bitmask (local.get $x)) (i32.shl (i32x4.bitmask (local.get $y)) (i32.const 4)))))
      (local.set $squares (f32x4.add (local.get $squares)
        (f32x4.add (f32x4.mul (local.get $x) (local.get $x)) (f32x4.mul (local.get $y) (local.get $y)))))
      (local.set $magnitudes (f32x4.add (local.get $magnitudes)
        (f32x4.add (f32x4.abs (local.get $x)) (f32x4.abs (local.get $y)))))
      (local.set $out (i32.add (local.get $out) (i32.const 1)))
      (br_if $each_8 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 32))) (local.get $end))))
    (f32.store (local.get $out) (call $sum (local.get $squares)))
    (f32.store offset=4 (local.get $out) (call $sum (local.get $magnitudes))))

  ;; A block has 16 centroids: their squared norms and their scales as f32, then their i16 by pairs of dimensions.
  ;; The vectors are `stride` bytes apart, and their first `bytes` count. Each has 256 bytes from `out` to `end`: for
  ;; each of the 16 lanes the lowest `norm + times * scale * dot product` as f32, which the caller fills with infinity;
  ;; the numbers of the first centroids of their blocks; room for 16 dot products; and `times`.
  ;; The blocks exceed the CPU's caches, so each is loaded once, and meets all vectors, two at a time.
  (func (export "shortlist") (param $vectors i32) (param $stride i32) (param $bytes i32) (param $block i32)
    (param $count i32) (param $out i32) (param $end i32)
    (local $vector i32) (local $lanes i32) (local $from i32) (local $to i32) (local $at i32) (local $first i32)
    (local $x v128) (local $pair0 v128) (local $a0 v128) (local $b0 v128) (local $c0 v128) (local $d0 v128)
    (local $pair1 v128) (local $a1 v128) (local $b1 v128) (local $c1 v128) (local $d1 v128)
    (loop $each_block
      (local.set $vector (local.get $vectors))
      (local.set $lanes (local.get $out))
      (loop $each_two
        (local.set $a0 (local.tee $b0 (local.tee $c0 (local.tee $d0 (v128.const i32x4 0 0 0 0)))))
        (local.set $a1 (local.tee $b1 (local.tee $c1 (local.tee $d1 (v128.const i32x4 0 0 0 0)))))
        (local.set $to (i32.add (local.tee $from (local.get $vector)) (local.get $bytes)))
        (local.set $at (i32.add (local.get $block) (i32.const 128)))
        (loop $each_pair
          (local.set $pair0 (v128.load32_splat (local.get $from)))
          (local.set $pair1 (v128.load32_splat (i32.add (local.get $from) (local.get $stride))))
          (local.set $x (v128.load offset=0 (local.get $at)))
          (local.set $a0 (i32x4.add (local.get $a0) (i32x4.dot_i16x8_s (local.get $pair0) (local.get $x))))
          (local.set $a1 (i32x4.add (local.get $a1) (i32x4.dot_i16x8_s (local.get $pair1) (local.get $x))))
          (local.set $x (v128.load offset=16 (local.get $at)))
          (local.set $b0 (i32x4.add (local.get $b0) (i32x4.dot_i16x8_s (local.get $pair0) (local.get $x))))
          (local.set $b1 (i32x4.add (local.get $b1) (i32x4.dot_i16x8_s (local.get $pair1) (local.get $x))))
          (local.set $x (v128.load offset=32 (local.get $at)))
          (local.set $c0 (i32x4.add (local.get $c0) (i32x4.dot_i16x8_s (local.get $pair0) (local.get $x))))
          (local.set $c1 (i32x4.add (local.get $c1) (i32x4.dot_i16x8_s (local.get $pair1) (local.get $x))))
          (local.set $x (v128.load offset=48 (local.get $at)))
          (local.set $d0 (i32x4.add (local.get $d0) (i32x4.dot_i16x8_s (local.get $pair0) (local.get $x))))
          (local.set $d1 (i32x4.add (local.get $d1) (i32x4.dot_i16x8_s (local.get $pair1) (local.get $x))))
          (local.set $at (i32.add (local.get $at) (i32.const 64)))
          (br_if $each_pair (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 4))) (local.get $to))))
        (v128.store offset=128 (local.get $lanes) (local.get $a0))
        (v128.store offset=144 (local.get $lanes) (local.get $b0))
        (v128.store offset=160 (local.get $lanes) (local.get $c0))
        (v128.store offset=176 (local.get $lanes) (local.get $d0))
        (v128.store offset=384 (local.get $lanes) (local.get $a1))
        (v128.store offset=400 (local.get $lanes) (local.get $b1))
        (v128.store offset=416 (local.get $lanes) (local.get $c1))
        (v128.store offset=432 (local.get $lanes) (local.get $d1))
        (local.set $vector (i32.add (local.get $vector) (i32.shl (local.get $stride) (i32.const 1))))
        (br_if $each_two (i32.lt_u (local.tee $lanes (i32.add (local.get $lanes) (i32.const 512))) (local.get $end))))
      (call $keep (local.get $block) (local.get $first) (local.get $out) (local.get $end))
      (local.set $block (local.get $at))
      (br_if $each_block (i32.lt_u (local.tee $first (i32.add (local.get $first) (i32.const 16))) (local.get $count)))))

  ;; Turns the dot products with one block into scores, and keeps the lowest of each lane.
  (func $keep (param $block i32) (param $first i32) (param $out i32) (param $end i32)
    (local $lane i32) (local $at i32) (local $norms i32) (local $score v128)
    (loop $each_vector
      (local.set $lane (i32.const 0))
      (loop $each_4
        (local.set $at (i32.add (local.get $out) (local.get $lane)))
        (local.set $norms (i32.add (local.get $block) (local.get $lane)))
        (local.set $score (f32x4.add (v128.load (local.get $norms)) (f32x4.mul
          (f32x4.mul (v128.load32_splat offset=192 (local.get $out)) (v128.load offset=64 (local.get $norms)))
          (f32x4.convert_i32x4_s (v128.load offset=128 (local.get $at))))))
        (v128.store offset=64 (local.get $at) (v128.bitselect (i32x4.splat (local.get $first))
          (v128.load offset=64 (local.get $at)) (f32x4.lt (local.get $score) (v128.load (local.get $at)))))
        (v128.store (local.get $at) (f32x4.pmin (v128.load (local.get $at)) (local.get $score)))
        (br_if $each_4 (i32.lt_u (local.tee $lane (i32.add (local.get $lane) (i32.const 16))) (i32.const 64))))
      (br_if $each_vector (i32.lt_u (local.tee $out (i32.add (local.get $out) (i32.const 256))) (local.get $end)))))

  ;; The dot product of two vectors of i16.
  (func (export "dot") (param $a i32) (param $b i32) (param $bytes i32) (result i32)
    (local $end i32) (local $sum v128)
    (local.set $end (i32.add (local.get $a) (local.get $bytes)))
    (loop $each_32
      (local.set $sum (i32x4.add (local.get $sum) (i32x4.add
        (i32x4.add
          (i32x4.dot_i16x8_s (v128.load (local.get $a)) (v128.load (local.get $b)))
          (i32x4.dot_i16x8_s (v128.load offset=16 (local.get $a)) (v128.load offset=16 (local.get $b))))
        (i32x4.add
          (i32x4.dot_i16x8_s (v128.load offset=32 (local.get $a)) (v128.load offset=32 (local.get $b)))
          (i32x4.dot_i16x8_s (v128.load offset=48 (local.get $a)) (v128.load offset=48 (local.get $b)))))))
      (local.set $b (i32.add (local.get $b) (i32.const 64)))
      (br_if $each_32 (i32.lt_u (local.tee $a (i32.add (local.get $a) (i32.const 64))) (local.get $end))))
    (i32.add
      (i32.add (i32x4.extract_lane 0 (local.get $sum)) (i32x4.extract_lane 1 (local.get $sum)))
      (i32.add (i32x4.extract_lane 2 (local.get $sum)) (i32x4.extract_lane 3 (local.get $sum)))))

  ;; out[i] = from[order[i]] * signs[i]. `table` has, for each 4 dimensions, their byte offsets as u16, and 4 f32.
  (func (export "shuffle") (param $from i32) (param $table i32) (param $out i32) (param $end i32)
    (loop $each_4
      (v128.store (local.get $out) (f32x4.mul (v128.load offset=8 (local.get $table))
        (v128.load32_lane 3 (i32.add (local.get $from) (i32.load16_u offset=6 (local.get $table)))
          (v128.load32_lane 2 (i32.add (local.get $from) (i32.load16_u offset=4 (local.get $table)))
            (v128.load32_lane 1 (i32.add (local.get $from) (i32.load16_u offset=2 (local.get $table)))
              (v128.load32_zero (i32.add (local.get $from) (i32.load16_u (local.get $table)))))))))
      (local.set $table (i32.add (local.get $table) (i32.const 24)))
      (br_if $each_4 (i32.lt_u (local.tee $out (i32.add (local.get $out) (i32.const 16))) (local.get $end)))))

  ;; The Walsh-Hadamard transform of each block of 128 f32, in place and without its scale.
  (func (export "hadamard") (param $from i32) (param $end i32)
    (local $at i32) (local $span i32) (local $x v128) (local $y v128)
    ;; Pairs within a register
    (local.set $at (local.get $from))
    (loop $each_4
      (local.set $x (v128.load (local.get $at)))
      (local.set $x (f32x4.add (f32x4.mul (local.get $x) (v128.const f32x4 1 -1 1 -1))
        (i8x16.shuffle 4 5 6 7 0 1 2 3 12 13 14 15 8 9 10 11 (local.get $x) (local.get $x))))
      (v128.store (local.get $at) (f32x4.add (f32x4.mul (local.get $x) (v128.const f32x4 1 1 -1 -1))
        (i8x16.shuffle 8 9 10 11 12 13 14 15 0 1 2 3 4 5 6 7 (local.get $x) (local.get $x))))
      (br_if $each_4 (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $end))))
    ;; Pairs that are `span` bytes apart
    (local.set $span (i32.const 16))
    (loop $each_span
      (local.set $at (local.get $from))
      (loop $each_pair
        (local.set $x (v128.load (local.get $at)))
        (local.set $y (v128.load (i32.add (local.get $at) (local.get $span))))
        (v128.store (local.get $at) (f32x4.add (local.get $x) (local.get $y)))
        (v128.store (i32.add (local.get $at) (local.get $span)) (f32x4.sub (local.get $x) (local.get $y)))
        (local.set $at (i32.add (local.get $at) (i32.const 16)))
        ;; Skips the second halves
        (local.set $at (i32.add (local.get $at) (i32.and (i32.sub (local.get $at) (local.get $from)) (local.get $span))))
        (br_if $each_pair (i32.lt_u (local.get $at) (local.get $end))))
      (br_if $each_span (i32.lt_u (local.tee $span (i32.shl (local.get $span) (i32.const 1))) (i32.const 512)))))

  ;; Rounds each f32 x to the level (x * scale + 15) / 2, from 0 to 15, and writes the levels as bit planes: for each
  ;; 128 dimensions 64 bytes, 16 for each bit, the highest bit first.
  (func (export "planes") (param $from i32) (param $end i32) (param $scale f32) (param $out i32)
    (local $factor v128) (local $levels v128)
    (local.set $factor (f32x4.splat (f32.mul (local.get $scale) (f32.const 0.5))))
    (loop $each_16
      (local.set $levels (i8x16.shl (i8x16.narrow_i16x8_u
        (i16x8.narrow_i32x4_s
          (call $level (v128.load (local.get $from)) (local.get $factor))
          (call $level (v128.load offset=16 (local.get $from)) (local.get $factor)))
        (i16x8.narrow_i32x4_s
          (call $level (v128.load offset=32 (local.get $from)) (local.get $factor))
          (call $level (v128.load offset=48 (local.get $from)) (local.get $factor)))) (i32.const 4)))
      (i32.store16 (local.get $out) (i8x16.bitmask (local.get $levels)))
      (i32.store16 offset=16 (local.get $out) (i8x16.bitmask (i8x16.shl (local.get $levels) (i32.const 1))))
      (i32.store16 offset=32 (local.get $out) (i8x16.bitmask (i8x16.shl (local.get $levels) (i32.const 2))))
      (i32.store16 offset=48 (local.get $out) (i8x16.bitmask (i8x16.shl (local.get $levels) (i32.const 3))))
      (local.set $out (i32.add (local.get $out) (i32.const 2)))
      (if (i32.eqz (i32.and (local.get $out) (i32.const 15)))
        (then (local.set $out (i32.add (local.get $out) (i32.const 48)))))
      (br_if $each_16 (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 64))) (local.get $end)))))

  (func $level (param $x v128) (param $factor v128) (result v128)
    (i32x4.trunc_sat_f32x4_s (f32x4.add (f32x4.mul (local.get $x) (local.get $factor)) (v128.const f32x4 8 8 8 8))))

  ;; A code has `bytes` of sign bits, and then `offset` and `factor` as f32. With the planes of a query y,
  ;;     out[i] = base + offset + factor * step * (the sum of sign * (2 * level - 15))
  (func (export "estimate") (param $planes i32) (param $code i32) (param $count i32) (param $bytes i32)
    (param $base f32) (param $step f32) (param $out i32)
    (local $plane i32) (local $end i32) (local $signs v128) (local $byte v128) (local $sum v128)
    (loop $each_code
      (local.set $sum (v128.const i32x4 0 0 0 0))
      (local.set $plane (local.get $planes))
      (local.set $end (i32.add (local.get $code) (local.get $bytes)))
      (loop $each_128
        (local.set $signs (v128.load (local.get $code)))
        ;; The weighted Hamming distance by Horner's rule. It is at most 8 * 15 for each byte.
        (local.set $byte (i8x16.popcnt (v128.xor (local.get $signs) (v128.load (local.get $plane)))))
        (local.set $byte (i8x16.add (i8x16.add (local.get $byte) (local.get $byte))
          (i8x16.popcnt (v128.xor (local.get $signs) (v128.load offset=16 (local.get $plane))))))
        (local.set $byte (i8x16.add (i8x16.add (local.get $byte) (local.get $byte))
          (i8x16.popcnt (v128.xor (local.get $signs) (v128.load offset=32 (local.get $plane))))))
        (local.set $byte (i8x16.add (i8x16.add (local.get $byte) (local.get $byte))
          (i8x16.popcnt (v128.xor (local.get $signs) (v128.load offset=48 (local.get $plane))))))
        (local.set $sum (i16x8.add (local.get $sum) (i16x8.extadd_pairwise_i8x16_u (local.get $byte))))
        (local.set $plane (i32.add (local.get $plane) (i32.const 64)))
        (br_if $each_128 (i32.lt_u (local.tee $code (i32.add (local.get $code) (i32.const 16))) (local.get $end))))
      (local.set $sum (i32x4.extadd_pairwise_i16x8_u (local.get $sum)))
      (f32.store (local.get $out) (f32.add
        (f32.add (local.get $base) (f32.load (local.get $code)))
        (f32.mul (f32.mul (f32.load offset=4 (local.get $code)) (local.get $step))
          (f32.convert_i32_s (i32.sub (i32.mul (local.get $bytes) (i32.const 120)) (i32.mul (i32.const 2) (i32.add
            (i32.add (i32x4.extract_lane 0 (local.get $sum)) (i32x4.extract_lane 1 (local.get $sum)))
            (i32.add (i32x4.extract_lane 2 (local.get $sum)) (i32x4.extract_lane 3 (local.get $sum))))))))))
      (local.set $code (i32.add (local.get $code) (i32.const 8)))
      (local.set $out (i32.add (local.get $out) (i32.const 4)))
      (br_if $each_code (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))))
