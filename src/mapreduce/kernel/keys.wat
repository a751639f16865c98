;; The innermost loops of jobs: finding words in text, and the row of each key in a hash table. `key-table.ts` describes the table, and allocates its memory.
;; `npm run generate` writes the module to `keys-code.ts`.
;;
;; Memory
;;      0  sixteen bytes of ones, and then as many zeros: the mask for n bytes begins n bytes before the zeros
;;     32  the table: where its slots begin, their number less one, where its rows begin, where long keys begin, bytes of long keys, number of rows
;;     64  edges of words
;;   4096  pending keys, 48 bytes each:
;;           0 a key of up to 15 bytes, followed by any bytes   16 its number   24 its length   28 where a longer key is   32 its hash   36 its row
;;  16384  text, and long pending keys
;;  24640  positions of marks, during a search for them
;;  65536  slots, rows, long keys
;;
;; A slot is 0, or the number of a row with the upper eight bits of the hash. A row has 32 bytes:
;;   0 the key   16 its number   24 where a long key is, from the first one on   28 its hash
;; A key of up to 15 bytes is itself, then zeros, and its length as the last byte. Of a longer one it is a hash, the length, and 255 as the last byte.
(module
  (memory (export "memory") 512) ;; a page takes memory only when it is used, and growing it invalidates all views
  (data (i32.const 0) "\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff\ff")

  ;; Finds the rows of the first $count pending keys, and inserts missing ones: the row's number is then negative in its entry. With $adds the
  ;; number of a key is added to that of its row. Capacity must be reserved. Returns the number of rows.
  (func $settle (export "settle") (param $count i32) (param $adds i32) (result i32)
    (local $slots i32) (local $mask i32) (local $rows i32) (local $keys i32) (local $used i32) (local $last i32)
    (local $entry i32) (local $end i32) (local $length i32) (local $key v128) (local $mixed i64) (local $hash i32)
    (local $slot i32) (local $found i32) (local $cell i32) (local $touched i32)
    (local.set $slots (i32.load offset=32 (i32.const 0)))
    (local.set $mask (i32.load offset=36 (i32.const 0)))
    (local.set $rows (i32.load offset=40 (i32.const 0)))
    (local.set $keys (i32.load offset=44 (i32.const 0)))
    (local.set $used (i32.load offset=48 (i32.const 0)))
    (local.set $last (i32.load offset=52 (i32.const 0)))
    (local.set $end (i32.add (i32.const 4096) (i32.mul (local.get $count) (i32.const 48))))

    ;; The hash of each key, and what is in its slot. No slot depends on another, so the CPU overlaps the cache misses.
    (local.set $entry (i32.const 4096))
    (block $hashed (loop $next
      (br_if $hashed (i32.eq (local.get $entry) (local.get $end)))
      (local.set $length (i32.load offset=24 (local.get $entry)))
      (if (i32.lt_u (local.get $length) (i32.const 16))
        (then (local.set $key (i8x16.replace_lane 15
          (v128.and (v128.load (local.get $entry)) (v128.load (i32.sub (i32.const 16) (local.get $length))))
          (local.get $length))))
        (else (local.set $key (call $long (i32.load offset=28 (local.get $entry)) (local.get $length)))))
      (v128.store (local.get $entry) (local.get $key))
      (local.set $mixed (i64.mul (i64x2.extract_lane 0 (local.get $key)) (i64.const 0x9e3779b97f4a7c15)))
      (local.set $mixed (i64.xor (local.get $mixed) (i64.shr_u (local.get $mixed) (i64.const 32))))
      (local.set $mixed (i64.mul
        (i64.xor (local.get $mixed) (i64x2.extract_lane 1 (local.get $key)))
        (i64.const 0xd6e8feb86659fd93)))
      (local.set $hash (i32.wrap_i64 (i64.xor (local.get $mixed) (i64.shr_u (local.get $mixed) (i64.const 32)))))
      (i32.store offset=32 (local.get $entry) (local.get $hash))
      (i32.store offset=36 (local.get $entry)
        (i32.load (i32.add (local.get $slots) (i32.shl (i32.and (local.get $hash) (local.get $mask)) (i32.const 2)))))
      (local.set $entry (i32.add (local.get $entry) (i32.const 48)))
      (br $next)))

    ;; The same for the rows that are in those slots.
    (local.set $entry (i32.const 4096))
    (block $fetched (loop $next
      (br_if $fetched (i32.eq (local.get $entry) (local.get $end)))
      (local.set $touched (i32.xor (local.get $touched) (i32.load (i32.add (local.get $rows)
        (i32.shl (i32.and (i32.load offset=36 (local.get $entry)) (i32.const 0xffffff)) (i32.const 5))))))
      (local.set $entry (i32.add (local.get $entry) (i32.const 48)))
      (br $next)))
    ;; And for their long keys. A short key has the position of the next long one.
    (local.set $entry (i32.const 4096))
    (block $fetched (loop $next
      (br_if $fetched (i32.or (i32.eqz (local.get $used)) (i32.eq (local.get $entry) (local.get $end))))
      (local.set $touched (i32.xor (local.get $touched) (i32.load (i32.add (local.get $keys) (select
        (i32.load offset=24 (i32.add (local.get $rows)
          (i32.shl (i32.and (i32.load offset=36 (local.get $entry)) (i32.const 0xffffff)) (i32.const 5))))
        (i32.const 0)
        (i32.gt_u (i32.load offset=24 (local.get $entry)) (i32.const 15)))))))
      (local.set $entry (i32.add (local.get $entry) (i32.const 48)))
      (br $next)))
    (i32.store offset=56 (i32.const 0) (local.get $touched)) ;; or the loops would be optimized away

    (local.set $entry (i32.const 4096))
    (block $done (loop $next
      (br_if $done (i32.eq (local.get $entry) (local.get $end)))
      (local.set $key (v128.load (local.get $entry)))
      (local.set $length (i32.load offset=24 (local.get $entry)))
      (local.set $hash (i32.load offset=32 (local.get $entry)))
      (local.set $slot (i32.and (local.get $hash) (local.get $mask)))
      (block $settled
        (block $free (loop $probe
          (local.set $found (i32.load (i32.add (local.get $slots) (i32.shl (local.get $slot) (i32.const 2)))))
          (br_if $free (i32.eqz (local.get $found)))
          (block $other
            (br_if $other (i32.shr_u (i32.xor (local.get $found) (local.get $hash)) (i32.const 24)))
            (local.set $found (i32.and (local.get $found) (i32.const 0xffffff)))
            (local.set $cell (i32.add (local.get $rows) (i32.shl (local.get $found) (i32.const 5))))
            (br_if $other (i32.eqz (i8x16.all_true (i8x16.eq (v128.load (local.get $cell)) (local.get $key)))))
            (if (i32.gt_u (local.get $length) (i32.const 15))
              (then (br_if $other (i32.eqz (call $same
                (i32.add (local.get $keys) (i32.load offset=24 (local.get $cell)))
                (i32.load offset=28 (local.get $entry))
                (local.get $length))))))
            (if (local.get $adds)
              (then (f64.store offset=16 (local.get $cell)
                (f64.add (f64.load offset=16 (local.get $cell)) (f64.load offset=16 (local.get $entry))))))
            (i32.store offset=36 (local.get $entry) (local.get $found))
            (br $settled))
          (local.set $slot (i32.and (i32.add (local.get $slot) (i32.const 1)) (local.get $mask)))
          (br $probe)))
        ;; The slot is free, so the key is new.
        (local.set $last (i32.add (local.get $last) (i32.const 1)))
        (local.set $cell (i32.add (local.get $rows) (i32.shl (local.get $last) (i32.const 5))))
        (v128.store (local.get $cell) (local.get $key))
        (f64.store offset=16 (local.get $cell) (f64.load offset=16 (local.get $entry)))
        (i32.store offset=24 (local.get $cell) (local.get $used))
        (i32.store offset=28 (local.get $cell) (local.get $hash))
        (if (i32.gt_u (local.get $length) (i32.const 15))
          (then
            (memory.copy (i32.add (local.get $keys) (local.get $used)) (i32.load offset=28 (local.get $entry)) (local.get $length))
            (local.set $used (i32.add (local.get $used) (local.get $length)))))
        (i32.store (i32.add (local.get $slots) (i32.shl (local.get $slot) (i32.const 2)))
          (i32.or (local.get $last) (i32.and (local.get $hash) (i32.const 0xff000000))))
        (i32.store offset=36 (local.get $entry) (i32.sub (i32.const 0) (local.get $last))))
      (local.set $entry (i32.add (local.get $entry) (i32.const 48)))
      (br $next)))
    (i32.store offset=48 (i32.const 0) (local.get $used))
    (i32.store offset=52 (i32.const 0) (local.get $last))
    (local.get $last))

  ;; The stand-in for a key of more than 15 bytes.
  (func $long (param $at i32) (param $length i32) (result v128)
    (local $last i32) (local $hash i64)
    (local.set $last (i32.add (local.get $at) (i32.sub (local.get $length) (i32.const 8))))
    (block $end (loop $next
      (br_if $end (i32.ge_u (local.get $at) (local.get $last)))
      (local.set $hash (i64.mul (i64.xor (local.get $hash) (i64.load (local.get $at))) (i64.const 0x9e3779b97f4a7c15)))
      (local.set $hash (i64.xor (local.get $hash) (i64.shr_u (local.get $hash) (i64.const 29))))
      (local.set $at (i32.add (local.get $at) (i32.const 8)))
      (br $next)))
    (local.set $hash (i64.mul (i64.xor (local.get $hash) (i64.load (local.get $last))) (i64.const 0x9e3779b97f4a7c15)))
    (i64x2.replace_lane 1
      (i64x2.splat (i64.xor (local.get $hash) (i64.shr_u (local.get $hash) (i64.const 29))))
      (i64.or (i64.extend_i32_u (local.get $length)) (i64.const 0xff00000000000000))))

  ;; Whether two ranges of at least eight bytes are equal.
  (func $same (param $a i32) (param $b i32) (param $length i32) (result i32)
    (local $last i32)
    (local.set $last (i32.add (local.get $a) (i32.sub (local.get $length) (i32.const 8))))
    (local.set $b (i32.sub (local.get $b) (local.get $a))) ;; from here on the distance
    (block $end (loop $next
      (br_if $end (i32.ge_u (local.get $a) (local.get $last)))
      (if (i64.ne (i64.load (local.get $a)) (i64.load (i32.add (local.get $a) (local.get $b))))
        (then (return (i32.const 0))))
      (local.set $a (i32.add (local.get $a) (i32.const 8)))
      (br $next)))
    (i64.eq (i64.load (local.get $last)) (i64.load (i32.add (local.get $last) (local.get $b)))))

  ;; Fills the slots, which are empty, from the rows.
  (func $rehash (export "rehash")
    (local $slots i32) (local $mask i32) (local $cell i32) (local $row i32) (local $last i32) (local $hash i32) (local $slot i32)
    (local.set $slots (i32.load offset=32 (i32.const 0)))
    (local.set $mask (i32.load offset=36 (i32.const 0)))
    (local.set $cell (i32.load offset=40 (i32.const 0)))
    (local.set $last (i32.load offset=52 (i32.const 0)))
    (block $done (loop $next
      (br_if $done (i32.eq (local.get $row) (local.get $last)))
      (local.set $row (i32.add (local.get $row) (i32.const 1)))
      (local.set $cell (i32.add (local.get $cell) (i32.const 32)))
      (local.set $hash (i32.load offset=28 (local.get $cell)))
      (local.set $slot (local.get $hash))
      (block $free (loop $probe
        (local.set $slot (i32.and (local.get $slot) (local.get $mask)))
        (br_if $free (i32.eqz (i32.load (i32.add (local.get $slots) (i32.shl (local.get $slot) (i32.const 2))))))
        (local.set $slot (i32.add (local.get $slot) (i32.const 1)))
        (br $probe)))
      (i32.store (i32.add (local.get $slots) (i32.shl (local.get $slot) (i32.const 2)))
        (i32.or (local.get $row) (i32.and (local.get $hash) (i32.const 0xff000000))))
      (br $next))))

  ;; Finds the words in a string of at most 512 bytes: letters, digits, underscores, and all bytes above 127. Writes where each begins and ends, and returns
  ;; how many such edges there are. 64 bytes become the bits of a number, and an edge is where a bit differs from the one before.
  ;; The kind of a byte is looked up by its lower and by its upper half, and what both tables have in common says whether it is part of a word.
  (func $edges (export "edges") (param $from i32) (param $to i32) (result i32)
    (local $out i32) (local $at i32) (local $shift i32) (local $bytes v128) (local $bits i64) (local $edges i64) (local $before i64)
    (local.set $out (i32.const 64))
    (block $done (loop $next
      (br_if $done (i32.ge_u (local.get $from) (local.get $to)))
      (local.set $bits (i64.const 0))
      (local.set $shift (i32.const 0))
      (loop $quarter
        (local.set $bytes (v128.load (i32.add (local.get $from) (local.get $shift))))
        (local.set $bits (i64.or (local.get $bits) (i64.shl
          (i64.extend_i32_u (i8x16.bitmask (i8x16.ne
            (v128.const i8x16 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0)
            (v128.and
              (i8x16.swizzle
                (v128.const i8x16 0x1d 0x1f 0x1f 0x1f 0x1f 0x1f 0x1f 0x1f 0x1f 0x1f 0x1e 0x12 0x12 0x12 0x12 0x16)
                (v128.and (local.get $bytes) (v128.const i8x16 15 15 15 15 15 15 15 15 15 15 15 15 15 15 15 15)))
              (i8x16.swizzle
                (v128.const i8x16 0 0 0 1 2 4 2 8 16 16 16 16 16 16 16 16)
                (i8x16.shr_u (local.get $bytes) (i32.const 4)))))))
          (i64.extend_i32_u (local.get $shift)))))
        (local.set $shift (i32.add (local.get $shift) (i32.const 16)))
        (br_if $quarter (i32.lt_u (local.get $shift) (i32.const 64))))
      (if (i32.lt_u (i32.sub (local.get $to) (local.get $from)) (i32.const 64)) ;; what follows is not ours
        (then (local.set $bits (i64.and (local.get $bits) (i64.sub
          (i64.shl (i64.const 1) (i64.extend_i32_u (i32.sub (local.get $to) (local.get $from))))
          (i64.const 1))))))
      (local.set $edges (i64.xor (local.get $bits) (i64.or (i64.shl (local.get $bits) (i64.const 1)) (local.get $before))))
      (local.set $before (i64.shr_u (local.get $bits) (i64.const 63)))
      (block $written (loop $edge
        (br_if $written (i64.eqz (local.get $edges)))
        (i32.store (local.get $out) (i32.add (local.get $from) (i32.wrap_i64 (i64.ctz (local.get $edges)))))
        (local.set $out (i32.add (local.get $out) (i32.const 4)))
        (local.set $edges (i64.and (local.get $edges) (i64.sub (local.get $edges) (i64.const 1))))
        (br $edge)))
      (local.set $from (i32.add (local.get $from) (i32.const 64)))
      (br $next)))
    (if (i32.wrap_i64 (local.get $before)) ;; a word at the end
      (then
        (i32.store (local.get $out) (local.get $to))
        (local.set $out (i32.add (local.get $out) (i32.const 4)))))
    (i32.shr_u (i32.sub (local.get $out) (i32.const 64)) (i32.const 2)))

  ;; Finds all bytes in a string of at most 8192 that are one of the three in $kinds. Writes their positions plus $shift, and returns how many there are.
  (func $marks (export "marks") (param $from i32) (param $to i32) (param $kinds i32) (param $shift i32) (result i32)
    (local $out i32) (local $quarter i32) (local $bytes v128) (local $bits i64) (local $a v128) (local $b v128) (local $c v128)
    (local.set $a (i8x16.splat (local.get $kinds)))
    (local.set $b (i8x16.splat (i32.shr_u (local.get $kinds) (i32.const 8))))
    (local.set $c (i8x16.splat (i32.shr_u (local.get $kinds) (i32.const 16))))
    (local.set $out (i32.const 24640))
    (block $done (loop $next
      (br_if $done (i32.ge_u (local.get $from) (local.get $to)))
      (local.set $bits (i64.const 0))
      (local.set $quarter (i32.const 0))
      (loop $more
        (local.set $bytes (v128.load (i32.add (local.get $from) (local.get $quarter))))
        (local.set $bits (i64.or (local.get $bits) (i64.shl
          (i64.extend_i32_u (i8x16.bitmask (v128.or
            (i8x16.eq (local.get $bytes) (local.get $a))
            (v128.or (i8x16.eq (local.get $bytes) (local.get $b)) (i8x16.eq (local.get $bytes) (local.get $c))))))
          (i64.extend_i32_u (local.get $quarter)))))
        (local.set $quarter (i32.add (local.get $quarter) (i32.const 16)))
        (br_if $more (i32.lt_u (local.get $quarter) (i32.const 64))))
      (if (i32.lt_u (i32.sub (local.get $to) (local.get $from)) (i32.const 64)) ;; what follows is not ours
        (then (local.set $bits (i64.and (local.get $bits) (i64.sub
          (i64.shl (i64.const 1) (i64.extend_i32_u (i32.sub (local.get $to) (local.get $from))))
          (i64.const 1))))))
      (block $written (loop $mark
        (br_if $written (i64.eqz (local.get $bits)))
        (i32.store (local.get $out)
          (i32.add (i32.add (local.get $from) (local.get $shift)) (i32.wrap_i64 (i64.ctz (local.get $bits)))))
        (local.set $out (i32.add (local.get $out) (i32.const 4)))
        (local.set $bits (i64.and (local.get $bits) (i64.sub (local.get $bits) (i64.const 1))))
        (br $mark)))
      (local.set $from (i32.add (local.get $from) (i32.const 64)))
      (br $next)))
    (i32.shr_u (i32.sub (local.get $out) (i32.const 24640)) (i32.const 2)))

  ;; Finds the words in a string of at most 512 bytes and the row of each. Returns the number of words.
  (func $words (export "words") (param $from i32) (param $to i32) (result i32)
    (local $count i32)
    (local.set $count (call $gather (local.get $from) (local.get $to) (f64.const 0) (i32.const 0)))
    (drop (call $settle (local.get $count) (i32.const 0)))
    (local.get $count))

  ;; Queues the words of such a string after the $waiting pending keys, each with the same number. Returns the number of words.
  (func $gather (export "gather") (param $from i32) (param $to i32) (param $number f64) (param $waiting i32) (result i32)
    (local $edge i32) (local $end i32) (local $entry i32) (local $count i32)
    (local.set $count (i32.shr_u (call $edges (local.get $from) (local.get $to)) (i32.const 1)))
    (local.set $edge (i32.const 64))
    (local.set $end (i32.add (i32.const 64) (i32.shl (local.get $count) (i32.const 3))))
    (local.set $entry (i32.add (i32.const 4096) (i32.mul (local.get $waiting) (i32.const 48))))
    (block $done (loop $next
      (br_if $done (i32.eq (local.get $edge) (local.get $end)))
      (local.set $from (i32.load (local.get $edge)))
      (v128.store (local.get $entry) (v128.load (local.get $from)))
      (f64.store offset=16 (local.get $entry) (local.get $number))
      (i32.store offset=24 (local.get $entry) (i32.sub (i32.load offset=4 (local.get $edge)) (local.get $from)))
      (i32.store offset=28 (local.get $entry) (local.get $from))
      (local.set $edge (i32.add (local.get $edge) (i32.const 8)))
      (local.set $entry (i32.add (local.get $entry) (i32.const 48)))
      (br $next)))
    (local.get $count))
)
