;; Finds the rows and fields of CSV, 16 bytes at a time, for `csv-scanner.ts`. `npm run generate` writes the module to `csv-code.ts`.
;;
;; Memory
;;       0  constants. V8 would build a literal vector again at each use
;;      64  the text, of at most 65536 bytes, and spare bytes
;;   66560  the rows, each followed by its fields
;;
;; A row has four numbers: its number of fields or -1, the index of its newline in the string, and the bits of its numbers and of its dates.
;; A field has four too: where it begins and ends in the string, and in memory. That end is 0 if the field has a doubled quote.
(module
  (memory (export "memory") 18) ;; each byte can be a row or a field
  (data (i32.const 0) "\0a\0d\c0\70\30\76\2e\2d\22")

  ;; Splits lines, the last of which ends at $end. Returns the end of the rows. A line has -1 fields if it is blank or
  ;; malformed, or has a CR before its end. Without $isMultibyte, the string has one code unit for each byte. Only the
  ;; columns with a bit in the last two parameters are examined for numbers and dates.
  (func (export "fields") (param $end i32) (param $separator i32) (param $isMultibyte i32)
    (param $numberColumns i32) (param $dateColumns i32) (result i32)
    (local $at i32) (local $row i32) (local $out i32) (local $from i32) (local $length i32) (local $byte i32)
    (local $shift i32) ;; an address less this is an index in the string
    (local $isQuoted i32) (local $hasEscape i32) (local $mask i32) (local $others i32) (local $points i32) (local $dashes i32)
    (local $bit i32) (local $numbers i32) (local $dates i32) (local $bytes v128) (local $stop v128)
    (local $separators v128) (local $quotes v128)
    (local $newlines v128) (local $returns v128) (local $leads v128) (local $longLeads v128)
    (local $zeros v128) (local $nonDigits v128) (local $allPoints v128) (local $allDashes v128)
    (local.set $newlines (v128.load8_splat (i32.const 0)))
    (local.set $returns (v128.load8_splat (i32.const 1)))
    (local.set $leads (v128.load8_splat (i32.const 2)))
    (local.set $longLeads (v128.load8_splat (i32.const 3)))
    (local.set $zeros (v128.load8_splat (i32.const 4)))
    (local.set $nonDigits (v128.load8_splat (i32.const 5)))
    (local.set $allPoints (v128.load8_splat (i32.const 6)))
    (local.set $allDashes (v128.load8_splat (i32.const 7)))
    (local.set $quotes (v128.load8_splat (i32.const 8)))
    (local.set $separators (i8x16.splat (local.get $separator)))
    (local.set $at (i32.const 64))
    (local.set $shift (i32.const 64))
    (local.set $row (i32.const 66560))
    (loop $rows
      (local.set $out (i32.add (local.get $row) (i32.const 16)))
      (local.set $bit (i32.const 1))
      (local.set $numbers (i32.const 0))
      (local.set $dates (i32.const 0))
      (block $ended
        (block $irregular
          (loop $fields
            ;; With branches for quotes, the search for the end of a field need not wait for its first byte.
            (local.set $stop (local.get $separators))
            (if (local.tee $isQuoted (i32.eq (i32.load8_u (local.get $at)) (i32.const 34))) (then
              (local.set $stop (local.get $quotes))
              (local.set $at (i32.add (local.get $at) (i32.const 1)))))
            (i32.store (local.get $out) (i32.sub (local.tee $from (local.get $at)) (local.get $shift)))
            (local.set $hasEscape (i32.const 0))
            (loop $more
              (local.set $bytes (v128.load (local.get $at)))
              (local.set $length (i32.ctz (i32.or (i32.const 0x10000) (i8x16.bitmask (v128.or
                (i8x16.eq (local.get $bytes) (local.get $stop))
                (v128.or (i8x16.eq (local.get $bytes) (local.get $newlines)) (i8x16.eq (local.get $bytes) (local.get $returns))))))))
              (local.set $at (i32.add (local.get $at) (local.get $length)))
              ;; A continuation byte has no code unit, and the first of four bytes has two.
              (if (local.get $isMultibyte) (then
                (local.set $mask (i32.sub (i32.shl (i32.const 1) (local.get $length)) (i32.const 1)))
                (local.set $shift (i32.add (local.get $shift) (i32.sub
                  (i32.popcnt (i32.and (local.get $mask) (i8x16.bitmask (i8x16.lt_s (local.get $bytes) (local.get $leads)))))
                  (i32.popcnt (i32.and (local.get $mask) (i8x16.bitmask (i8x16.sub_sat_u (local.get $bytes) (local.get $longLeads))))))))))
              (br_if $more (i32.eq (local.get $length) (i32.const 16)))
              (if (i32.eq (i32.load16_u (local.get $at)) (i32.const 0x2222)) (then
                (local.set $hasEscape (i32.const 1))
                (local.set $at (i32.add (local.get $at) (i32.const 2)))
                (br $more))))
            (i32.store offset=4 (local.get $out) (i32.sub (local.get $at) (local.get $shift)))
            (i32.store offset=8 (local.get $out) (local.get $from))
            (i32.store offset=12 (local.get $out) (select (i32.const 0) (local.get $at) (local.get $hasEscape)))
            (local.set $out (i32.add (local.get $out) (i32.const 16)))

            (local.set $length (i32.sub (local.get $at) (local.get $from)))
            ;; A number has at most 16 bytes: digits, and with another byte also a leading minus and one point.
            (if (i32.and (local.get $bit) (local.get $numberColumns)) (then
              (local.set $bytes (v128.load (local.get $from)))
              (local.set $others (i32.and (i32.sub (i32.shl (i32.const 1) (local.get $length)) (i32.const 1)) (i8x16.bitmask
                (i8x16.add_sat_u (i8x16.sub (local.get $bytes) (local.get $zeros)) (local.get $nonDigits)))))
              (local.set $points (i8x16.bitmask (i8x16.eq (local.get $bytes) (local.get $allPoints))))
              (local.set $numbers (i32.or (local.get $numbers) (select (i32.const 0) (local.get $bit) (i32.or
                (i32.or (i32.gt_u (local.get $length) (i32.const 16)) (i32.and (i32.eq (local.get $length) (i32.const 1)) (local.get $others)))
                (i32.and (local.get $others) (i32.xor (i32.const -1) (i32.or
                  (i32.and (local.get $points) (i32.sub (i32.const 0) (local.get $points)))
                  (i32.eq (i32.load8_u (local.get $from)) (i32.const 45)))))))))))
            ;; A date is empty, or begins with ten ASCII bytes that have the dashes of 2026-01-31.
            (if (i32.and (local.get $bit) (local.get $dateColumns)) (then
              (local.set $bytes (v128.load (local.get $from)))
              (local.set $dashes (i8x16.bitmask (i8x16.eq (local.get $bytes) (local.get $allDashes))))
              (local.set $dates (i32.or (local.get $dates) (select (local.get $bit) (i32.const 0) (i32.or
                (i32.eqz (local.get $length))
                (i32.and (i32.gt_u (local.get $length) (i32.const 9)) (i32.eqz (i32.or
                  (i32.or (local.get $hasEscape) (i32.and (i8x16.bitmask (local.get $bytes)) (i32.const 0x3ff)))
                  (i32.xor (i32.and (local.get $dashes) (i32.const 0x90)) (i32.const 0x90)))))))))))
            (local.set $bit (i32.shl (local.get $bit) (i32.const 1)))

            (if (local.get $isQuoted) (then
              (br_if $irregular (i32.ne (i32.load8_u (local.get $at)) (i32.const 34)))
              (local.set $at (i32.add (local.get $at) (i32.const 1)))))
            (local.set $byte (i32.load8_u (local.get $at)))
            (if (i32.eq (local.get $byte) (local.get $separator)) (then
              (local.set $at (i32.add (local.get $at) (i32.const 1)))
              (br $fields))))
          (br_if $irregular (i32.eqz (i32.or (i32.or (local.get $length) (local.get $isQuoted))
            (i32.sub (i32.sub (local.get $out) (local.get $row)) (i32.const 32))))) ;; it is blank
          (local.set $at (i32.add (local.get $at) (i32.eq (local.get $byte) (i32.const 13))))
          (br_if $ended (i32.eq (i32.load8_u (local.get $at)) (i32.const 10))))
        (local.set $out (i32.add (local.get $row) (i32.const 16)))
        (loop $rest
          (br_if $ended (i32.eq (local.tee $byte (i32.load8_u (local.get $at))) (i32.const 10)))
          (if (local.get $isMultibyte) (then (local.set $shift (i32.add (local.get $shift) (i32.sub
            (i32.eq (i32.and (local.get $byte) (i32.const 0xc0)) (i32.const 0x80))
            (i32.ge_u (local.get $byte) (i32.const 0xf0)))))))
          (local.set $at (i32.add (local.get $at) (i32.const 1)))
          (br $rest)))
      (local.set $length (i32.sub (i32.shr_u (i32.sub (local.get $out) (local.get $row)) (i32.const 4)) (i32.const 1)))
      (i32.store (local.get $row) (select (local.get $length) (i32.const -1) (local.get $length)))
      (i32.store offset=4 (local.get $row) (i32.sub (local.get $at) (local.get $shift)))
      (i32.store offset=8 (local.get $row) (local.get $numbers))
      (i32.store offset=12 (local.get $row) (local.get $dates))
      (local.set $row (local.get $out))
      (br_if $rows (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 1))) (local.get $end))))
    (local.get $row))

  ;; Returns the end of the leading lines in which each opening quote begins a field or doubles a quote, and is closed.
  ;; It is negative if another line follows before $end. 64 bytes become the bits of a number, and a byte is quoted if
  ;; an odd number of quotes is at or before it (Langdale and Lemire 2019, section 3.1.1).
  (func (export "lines") (param $end i32) (param $separator i32) (result i32)
    (local $at i32) (local $last i32) (local $quarter i64) (local $bytes v128)
    (local $quotes i64) (local $newlines i64) (local $edges i64) (local $quoted i64) (local $wrong i64) (local $own i64)
    (local $wasQuoted i64) (local $wasEdge i64) (local $allQuotes v128) (local $allNewlines v128) (local $separators v128)
    (local.set $allQuotes (v128.load8_splat (i32.const 8)))
    (local.set $allNewlines (v128.load8_splat (i32.const 0)))
    (local.set $separators (i8x16.splat (local.get $separator)))
    ;; Many files have no quote. All lines before the first one are rows.
    (local.set $at (i32.const 64))
    (block $found (loop $plain
      (br_if $found (i32.gt_u (i32.add (local.get $at) (i32.const 64)) (local.get $end)))
      (br_if $found (v128.any_true (v128.or
        (v128.or (i8x16.eq (v128.load (local.get $at)) (local.get $allQuotes))
          (i8x16.eq (v128.load offset=16 (local.get $at)) (local.get $allQuotes)))
        (v128.or (i8x16.eq (v128.load offset=32 (local.get $at)) (local.get $allQuotes))
          (i8x16.eq (v128.load offset=48 (local.get $at)) (local.get $allQuotes))))))
      (local.set $at (i32.add (local.get $at) (i32.const 64)))
      (br $plain)))
    (block $begun (loop $back
      (br_if $begun (i32.eq (local.get $at) (i32.const 64)))
      (br_if $begun (i32.eq (i32.load8_u (i32.sub (local.get $at) (i32.const 1))) (i32.const 10)))
      (local.set $at (i32.sub (local.get $at) (i32.const 1)))
      (br $back)))
    (local.set $last (local.get $at))
    (local.set $wasEdge (i64.const 1))
    (block $done (loop $next
      (br_if $done (i32.ge_u (local.get $at) (local.get $end)))
      (local.set $own (select (i64.const -1)
        (i64.sub (i64.shl (i64.const 1) (i64.extend_i32_u (i32.sub (local.get $end) (local.get $at)))) (i64.const 1))
        (i32.ge_u (i32.sub (local.get $end) (local.get $at)) (i32.const 64))))
      (local.set $quarter (local.tee $quotes (local.tee $newlines (local.tee $edges (i64.const 0)))))
      (loop $more
        (local.set $bytes (v128.load (local.get $at)))
        (local.set $quotes (i64.or (local.get $quotes) (i64.shl
          (i64.extend_i32_u (i8x16.bitmask (i8x16.eq (local.get $bytes) (local.get $allQuotes)))) (local.get $quarter))))
        (local.set $newlines (i64.or (local.get $newlines) (i64.shl
          (i64.extend_i32_u (i8x16.bitmask (i8x16.eq (local.get $bytes) (local.get $allNewlines)))) (local.get $quarter))))
        (local.set $edges (i64.or (local.get $edges) (i64.shl
          (i64.extend_i32_u (i8x16.bitmask (i8x16.eq (local.get $bytes) (local.get $separators)))) (local.get $quarter))))
        (local.set $at (i32.add (local.get $at) (i32.const 16)))
        (br_if $more (i64.lt_u (local.tee $quarter (i64.add (local.get $quarter) (i64.const 16))) (i64.const 64))))
      (local.set $edges (i64.or (local.get $edges) (i64.or (local.get $quotes) (local.get $newlines))))
      (local.set $quoted (i64.xor (local.get $quotes) (i64.shl (local.get $quotes) (i64.const 1))))
      (local.set $quoted (i64.xor (local.get $quoted) (i64.shl (local.get $quoted) (i64.const 2))))
      (local.set $quoted (i64.xor (local.get $quoted) (i64.shl (local.get $quoted) (i64.const 4))))
      (local.set $quoted (i64.xor (local.get $quoted) (i64.shl (local.get $quoted) (i64.const 8))))
      (local.set $quoted (i64.xor (local.get $quoted) (i64.shl (local.get $quoted) (i64.const 16))))
      (local.set $quoted (i64.xor (local.get $quoted) (i64.shl (local.get $quoted) (i64.const 32))))
      (local.set $quoted (i64.xor (local.get $quoted) (local.get $wasQuoted)))
      (local.set $wrong (i64.and (i64.and (local.get $own) (local.get $quoted)) (i64.or (local.get $newlines)
        (i64.and (local.get $quotes) (i64.xor (i64.const -1) (i64.or (i64.shl (local.get $edges) (i64.const 1)) (local.get $wasEdge)))))))
      (local.set $newlines (i64.and (i64.and (local.get $newlines) (local.get $own))
        (i64.sub (i64.and (local.get $wrong) (i64.sub (i64.const 0) (local.get $wrong))) (i64.const 1))))
      (local.set $last (select (local.get $last) (i32.sub (local.get $at) (i32.wrap_i64 (i64.clz (local.get $newlines))))
        (i64.eqz (local.get $newlines))))
      (if (i64.ne (local.get $wrong) (i64.const 0)) (then (return (i32.sub (i32.const 0) (local.get $last)))))
      (local.set $wasQuoted (i64.shr_s (local.get $quoted) (i64.const 63)))
      (local.set $wasEdge (i64.shr_u (local.get $edges) (i64.const 63)))
      (br $next)))
    (local.get $last))
)
