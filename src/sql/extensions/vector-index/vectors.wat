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
  ;; For each of the 16 lanes, `out` gets the lowest `norm + times * scale * dot product` as f32, and 64 bytes later the
  ;; number of the first centroid of its block. The caller fills `out` with infinity.
  (func (export "shortlist") (param $vector i32) (param $end i32) (param $block i32) (param $count i32)
    (param $times f32) (param $out i32)
    (local $from i32) (local $at i32) (local $first i32) (local $factor v128) (local $pair v128)
    (local $a v128) (local $b v128) (local $c v128) (local $d v128)
    (local.set $factor (f32x4.splat (local.get $times)))
    (loop $each_block
      (local.set $a (local.tee $b (local.tee $c (local.tee $d (v128.const i32x4 0 0 0 0)))))
      (local.set $from (local.get $vector))
      (local.set $at (i32.add (local.get $block) (i32.const 128)))
      (loop $each_pair
        (local.set $pair (v128.load32_splat (local.get $from)))
        (local.set $a (i32x4.add (local.get $a)
          (i32x4.dot_i16x8_s (local.get $pair) (v128.load offset=0 (local.get $at)))))
        (local.set $b (i32x4.add (local.get $b)
          (i32x4.dot_i16x8_s (local.get $pair) (v128.load offset=16 (local.get $at)))))
        (local.set $c (i32x4.add (local.get $c)
          (i32x4.dot_i16x8_s (local.get $pair) (v128.load offset=32 (local.get $at)))))
        (local.set $d (i32x4.add (local.get $d)
          (i32x4.dot_i16x8_s (local.get $pair) (v128.load offset=48 (local.get $at)))))
        (local.set $at (i32.add (local.get $at) (i32.const 64)))
        (br_if $each_pair (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 4))) (local.get $end))))
      (call $keep (local.get $a) (local.get $factor) (i32.add (local.get $block) (i32.const 0))
        (local.get $first) (i32.add (local.get $out) (i32.const 0)))
      (call $keep (local.get $b) (local.get $factor) (i32.add (local.get $block) (i32.const 16))
        (local.get $first) (i32.add (local.get $out) (i32.const 16)))
      (call $keep (local.get $c) (local.get $factor) (i32.add (local.get $block) (i32.const 32))
        (local.get $first) (i32.add (local.get $out) (i32.const 32)))
      (call $keep (local.get $d) (local.get $factor) (i32.add (local.get $block) (i32.const 48))
        (local.get $first) (i32.add (local.get $out) (i32.const 48)))
      (local.set $block (local.get $at))
      (br_if $each_block (i32.lt_u (local.tee $first (i32.add (local.get $first) (i32.const 16))) (local.get $count)))))

  (func $keep (param $dots v128) (param $factor v128) (param $norms i32) (param $first i32) (param $out i32)
    (local $score v128)
    (local.set $score (f32x4.add (v128.load (local.get $norms))
      (f32x4.mul (f32x4.mul (local.get $factor) (v128.load offset=64 (local.get $norms)))
        (f32x4.convert_i32x4_s (local.get $dots)))))
    (v128.store offset=64 (local.get $out) (v128.bitselect (i32x4.splat (local.get $first))
      (v128.load offset=64 (local.get $out)) (f32x4.lt (local.get $score) (v128.load (local.get $out)))))
    (v128.store (local.get $out) (f32x4.pmin (v128.load (local.get $out)) (local.get $score))))

  ;; out[i] = the dot product of `vector` and row i of `rows`. Both are i16, and the results i32.
  (func (export "dots") (param $vector i32) (param $rows i32) (param $count i32) (param $bytes i32) (param $out i32)
    (local $at i32) (local $end i32) (local $sum v128)
    (local.set $end (i32.add (local.get $vector) (local.get $bytes)))
    (loop $each_row
      (local.set $sum (v128.const i32x4 0 0 0 0))
      (local.set $at (local.get $vector))
      (loop $each_32
        (local.set $sum (i32x4.add (local.get $sum) (i32x4.add
          (i32x4.add
            (i32x4.dot_i16x8_s (v128.load (local.get $at)) (v128.load (local.get $rows)))
            (i32x4.dot_i16x8_s (v128.load offset=16 (local.get $at)) (v128.load offset=16 (local.get $rows))))
          (i32x4.add
            (i32x4.dot_i16x8_s (v128.load offset=32 (local.get $at)) (v128.load offset=32 (local.get $rows)))
            (i32x4.dot_i16x8_s (v128.load offset=48 (local.get $at)) (v128.load offset=48 (local.get $rows)))))))
        (local.set $rows (i32.add (local.get $rows) (i32.const 64)))
        (local.set $at (i32.add (local.get $at) (i32.const 64)))
        (br_if $each_32 (i32.lt_u (local.get $at) (local.get $end))))
      (i32.store (local.get $out) (i32.add
        (i32.add (i32x4.extract_lane 0 (local.get $sum)) (i32x4.extract_lane 1 (local.get $sum)))
        (i32.add (i32x4.extract_lane 2 (local.get $sum)) (i32x4.extract_lane 3 (local.get $sum)))))
      (local.set $out (i32.add (local.get $out) (i32.const 4)))
      (br_if $each_row (local.tee $count (i32.sub (local.get $count) (i32.const 1))))))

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
