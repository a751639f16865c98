;; Validates JSON lines (RFC 8259), and finds some members of each, for `json-scanner.ts`. `npm run generate` writes the module to `json-code.ts`.
;;
;; Memory
;;       0  constants. V8 would build a literal vector again at each use
;;      64  the text, of at most 65536 bytes, and spare bytes
;;   66560  the names of the members, 64 bytes each: the length, and from byte 4 on the name
;;   67584  the rows, each followed by its members unless it is no object
;;
;; A row has four numbers: its number of members or -1, the index of its newline in the string, and two unused ones.
;; A member has four too: where its value begins and ends in the string, and in memory. Those are 0 if it is absent.
;; The range of a string without escapes excludes its quotes. Of any other value, the end in memory is 0.
(module
  (memory (export "memory") 88) ;; three bytes can be a row with 15 members
  (data (i32.const 0) "\22\5c\1f\c0\70")

  ;; Scans lines, the last of which ends at $end. Returns the end of the rows. A line is left to another parser if it is
  ;; no valid object, or has an escape in the name of a member, more than 30 levels, or a number of over 64 bytes.
  (func (export "members") (param $end i32) (param $count i32) (param $isMultibyte i32) (result i32)
    (local $at i32) (local $row i32) (local $out i32) (local $byte i32) (local $length i32) (local $mask i32) (local $from i32)
    (local $shift i32) ;; an address less this is an index in the string
    (local $stack i32) ;; a leading 1, and then a bit for each open value, which is set for an object
    (local $expected i32) ;; 0 a value, 1 a value or "]", 2 a name, 3 a name or "}", 4 a colon, 5 what follows a value
    (local $member i32) (local $name i32) (local $hasEscape i32) (local $lineAt i32) (local $lineShift i32)
    (local $bytes v128) (local $quotes v128) (local $backslashes v128) (local $controls v128) (local $leads v128) (local $longLeads v128)
    (local.set $quotes (v128.load8_splat (i32.const 0)))
    (local.set $backslashes (v128.load8_splat (i32.const 1)))
    (local.set $controls (v128.load8_splat (i32.const 2)))
    (local.set $leads (v128.load8_splat (i32.const 3)))
    (local.set $longLeads (v128.load8_splat (i32.const 4)))
    (local.set $shift (local.tee $at (i32.const 64)))
    (local.set $row (i32.const 67584))
    (loop $rows
      (local.set $lineAt (local.get $at))
      (local.set $lineShift (local.get $shift))
      (local.set $out (i32.add (local.get $row) (i32.const 16)))
      (block $cleared (loop $clear
        (br_if $cleared (i32.gt_u (i32.sub (local.get $out) (local.get $row)) (i32.shl (local.get $count) (i32.const 4))))
        (v128.store (local.get $out) (v128.const i32x4 0 0 0 0))
        (local.set $out (i32.add (local.get $out) (i32.const 16)))
        (br $clear)))
      (i32.store (local.get $row) (local.get $count))
      (local.set $stack (i32.const 1))
      (local.set $member (local.tee $expected (i32.const 0)))
      (block $ended
        (block $other
          (loop $tokens
            (local.set $byte (i32.load8_u (local.tee $from (local.get $at))))
            (local.set $at (i32.add (local.get $at) (i32.const 1)))
            (block $value
              (if (i32.eq (local.get $byte) (i32.const 34)) (then
                (br_if $other (i32.ge_u (local.get $expected) (i32.const 4)))
                (local.set $name (i32.sub (local.get $at) (local.get $shift))) ;; for now, the index of its first character
                (local.set $hasEscape (i32.const 0))
                (loop $more
                  (local.set $bytes (v128.load (local.get $at)))
                  (local.set $length (i32.ctz (i32.or (i32.const 0x10000) (i8x16.bitmask (v128.or
                    (i8x16.le_u (local.get $bytes) (local.get $controls))
                    (v128.or (i8x16.eq (local.get $bytes) (local.get $quotes)) (i8x16.eq (local.get $bytes) (local.get $backslashes))))))))
                  (local.set $at (i32.add (local.get $at) (local.get $length)))
                  ;; A continuation byte has no code unit, and the first of four bytes has two.
                  (if (local.get $isMultibyte) (then
                    (local.set $mask (i32.sub (i32.shl (i32.const 1) (local.get $length)) (i32.const 1)))
                    (local.set $shift (i32.add (local.get $shift) (i32.sub
                      (i32.popcnt (i32.and (local.get $mask) (i8x16.bitmask (i8x16.lt_s (local.get $bytes) (local.get $leads)))))
                      (i32.popcnt (i32.and (local.get $mask) (i8x16.bitmask (i8x16.sub_sat_u (local.get $bytes) (local.get $longLeads))))))))))
                  (br_if $more (i32.eq (local.get $length) (i32.const 16)))
                  (if (i32.ne (i32.load8_u (local.get $at)) (i32.const 34)) (then
                    (local.set $hasEscape (i32.const 1))
                    (br_if $more (local.tee $at (call $escapeEnd (local.get $at))))
                    (br $other))))
                (local.set $from (i32.add (local.get $from) (i32.const 1)))
                (local.set $length (i32.sub (local.get $at) (local.get $from)))
                (local.set $at (i32.add (local.get $at) (i32.const 1)))
                (if (i32.lt_u (local.get $expected) (i32.const 2)) (then
                  (br_if $value (i32.or (i32.eqz (local.get $member)) (i32.ne (local.get $stack) (i32.const 3))))
                  (i32.store (local.get $member) (i32.sub (local.get $name) (local.get $hasEscape)))
                  (i32.store offset=4 (local.get $member)
                    (i32.sub (i32.sub (local.get $at) (local.get $shift)) (i32.eqz (local.get $hasEscape))))
                  (i32.store offset=8 (local.get $member) (i32.sub (local.get $from) (local.get $hasEscape)))
                  (i32.store offset=12 (local.get $member)
                    (select (i32.const 0) (i32.sub (local.get $at) (i32.const 1)) (local.get $hasEscape)))
                  (local.set $member (i32.const 0))
                  (br $value)))

                ;; A name, and the colon if that follows it directly.
                (local.set $expected (i32.const 4))
                (if (i32.eq (i32.load8_u (local.get $at)) (i32.const 58)) (then
                  (local.set $at (i32.add (local.get $at) (i32.const 1)))
                  (local.set $expected (i32.const 0))))
                (br_if $tokens (i32.ne (local.get $stack) (i32.const 3)))
                (br_if $other (local.get $hasEscape))
                (local.set $name (i32.add (i32.const 66560) (i32.shl (local.get $count) (i32.const 6))))
                (loop $names
                  (br_if $tokens (i32.lt_u (local.tee $name (i32.sub (local.get $name) (i32.const 64))) (i32.const 66560)))
                  (br_if $names (i32.ne (i32.load (local.get $name)) (local.get $length)))
                  (local.set $mask (i32.const 0))
                  (loop $same
                    (local.set $byte (i32.ctz (i32.or (i32.const 0x10000) (i8x16.bitmask (i8x16.ne
                      (v128.load (i32.add (local.get $from) (local.get $mask)))
                      (v128.load offset=4 (i32.add (local.get $name) (local.get $mask))))))))
                    (local.set $mask (i32.add (local.get $mask) (local.get $byte)))
                    (br_if $same (i32.and (i32.eq (local.get $byte) (i32.const 16)) (i32.lt_u (local.get $mask) (local.get $length)))))
                  (br_if $names (i32.lt_u (local.get $mask) (local.get $length))))
                (local.set $member (i32.add (i32.add (local.get $row) (i32.const 16))
                  (i32.shr_u (i32.sub (local.get $name) (i32.const 66560)) (i32.const 2))))
                (br $tokens)))

              (if (i32.le_u (local.get $byte) (i32.const 32)) (then
                (br_if $tokens (i32.or (i32.eq (local.get $byte) (i32.const 32))
                  (i32.or (i32.eq (local.get $byte) (i32.const 9)) (i32.eq (local.get $byte) (i32.const 13)))))
                (local.set $at (local.get $from))
                (br_if $ended (i32.and (i32.eq (local.get $byte) (i32.const 10))
                  (i32.and (i32.eq (local.get $stack) (i32.const 1)) (i32.eq (local.get $expected) (i32.const 5)))))
                (br $other)))

              (if (i32.lt_u (local.get $expected) (i32.const 2)) (then
                (if (i32.and (i32.ne (local.get $member) (i32.const 0)) (i32.eq (local.get $stack) (i32.const 3))) (then
                  (i32.store (local.get $member) (i32.sub (local.get $from) (local.get $shift)))
                  (i32.store offset=8 (local.get $member) (local.get $from))
                  (i32.store offset=12 (local.get $member) (i32.const 0))))
                (if (i32.eq (i32.or (local.get $byte) (i32.const 32)) (i32.const 123)) (then ;; "{" or "["
                  (local.set $mask (i32.eq (local.get $byte) (i32.const 123)))
                  (local.set $stack (i32.or (i32.shl (local.get $stack) (i32.const 1)) (local.get $mask)))
                  (local.set $expected (select (i32.const 3) (i32.const 1) (local.get $mask)))
                  (br_if $tokens (i32.gt_s (local.get $stack) (i32.const 2)))
                  (br $other)))
                (if (i32.ne (local.get $byte) (i32.const 93)) (then
                  (br_if $value (local.tee $at (call $scalarEnd (local.get $from))))
                  (br $other)))))

              (br_if $other (i32.eq (local.get $stack) (i32.const 1)))
              (local.set $mask (i32.and (local.get $stack) (i32.const 1)))
              (if (i32.and (i32.eq (local.get $byte) (i32.const 44)) (i32.eq (local.get $expected) (i32.const 5))) (then
                (local.set $expected (i32.shl (local.get $mask) (i32.const 1)))
                (br $tokens)))
              (if (i32.and (i32.eq (local.get $byte) (i32.const 58)) (i32.eq (local.get $expected) (i32.const 4))) (then
                (local.set $expected (i32.const 0))
                (br $tokens)))
              (br_if $other (i32.ne (local.get $byte) (select (i32.const 125) (i32.const 93) (local.get $mask))))
              (br_if $other (i32.eqz (i32.and (local.get $expected) (i32.const 1))))
              (local.set $stack (i32.shr_u (local.get $stack) (i32.const 1)))
              (br_if $value (i32.ne (local.get $stack) (i32.const 1)))
              (local.set $expected (i32.const 5))
              (br $tokens))

            ;; A value has ended, other than the object of the line.
            (br_if $other (i32.eq (local.get $stack) (i32.const 1)))
            (if (i32.and (i32.ne (local.get $member) (i32.const 0)) (i32.eq (local.get $stack) (i32.const 3))) (then
              (i32.store offset=4 (local.get $member) (i32.sub (local.get $at) (local.get $shift)))
              (local.set $member (i32.const 0))))
            (local.set $expected (i32.const 5))
            (br_if $tokens (i32.ne (i32.load8_u (local.get $at)) (i32.const 44)))
            (local.set $at (i32.add (local.get $at) (i32.const 1)))
            (local.set $expected (i32.shl (i32.and (local.get $stack) (i32.const 1)) (i32.const 1)))
            (br $tokens)))

        (i32.store (local.get $row) (i32.const -1))
        (local.set $out (i32.add (local.get $row) (i32.const 16)))
        (local.set $at (local.get $lineAt))
        (local.set $shift (local.get $lineShift))
        (loop $rest
          (br_if $ended (i32.eq (local.tee $byte (i32.load8_u (local.get $at))) (i32.const 10)))
          (if (local.get $isMultibyte) (then (local.set $shift (i32.add (local.get $shift) (i32.sub
            (i32.eq (i32.and (local.get $byte) (i32.const 0xc0)) (i32.const 0x80))
            (i32.ge_u (local.get $byte) (i32.const 0xf0)))))))
          (local.set $at (i32.add (local.get $at) (i32.const 1)))
          (br $rest)))
      (i32.store offset=4 (local.get $row) (i32.sub (local.get $at) (local.get $shift)))
      (local.set $row (local.get $out))
      (br_if $rows (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 1))) (local.get $end))))
    (local.get $row))

  ;; The end of the escape at $at, or 0 if there is no valid one.
  (func $escapeEnd (param $at i32) (result i32)
    (local $bytes v128)
    (if (i32.ne (i32.load8_u (local.get $at)) (i32.const 92)) (then (return (i32.const 0))))
    (if (v128.any_true (i8x16.eq (v128.load8_splat offset=1 (local.get $at))
        (v128.const i8x16 34 92 47 98 102 110 114 116 34 34 34 34 34 34 34 34))) ;; " \ / b f n r t
      (then (return (i32.add (local.get $at) (i32.const 2)))))
    (local.set $bytes (v128.load32_splat offset=2 (local.get $at)))
    (select (i32.add (local.get $at) (i32.const 6)) (i32.const 0) (i32.and
      (i32.eq (i32.load8_u offset=1 (local.get $at)) (i32.const 117)) ;; u, and four hexadecimal digits
      (i8x16.all_true (v128.or
        (i8x16.lt_u (i8x16.sub (local.get $bytes) (i8x16.splat (i32.const 48))) (i8x16.splat (i32.const 10)))
        (i8x16.lt_u (i8x16.sub (v128.or (local.get $bytes) (i8x16.splat (i32.const 32))) (i8x16.splat (i32.const 97)))
          (i8x16.splat (i32.const 6))))))))

  ;; The end of the number or literal at $from, or 0 if there is no valid one.
  (func $scalarEnd (param $from i32) (result i32)
    (local $at i32) (local $word i32)
    (local.set $word (i32.load (local.get $from)))
    (if (i32.or (i32.eq (local.get $word) (i32.const 0x65757274)) (i32.eq (local.get $word) (i32.const 0x6c6c756e))) ;; true, null
      (then (return (i32.add (local.get $from) (i32.const 4)))))
    (if (i32.eq (local.get $word) (i32.const 0x736c6166)) ;; false
      (then (return (select (i32.add (local.get $from) (i32.const 5)) (i32.const 0)
        (i32.eq (i32.load8_u offset=4 (local.get $from)) (i32.const 101))))))
    (local.set $at (i32.add (local.get $from) (i32.eq (i32.load8_u (local.get $from)) (i32.const 45))))
    (block $invalid
      (if (i32.eq (i32.load8_u (local.get $at)) (i32.const 48))
        (then (local.set $at (i32.add (local.get $at) (i32.const 1))))
        (else (br_if $invalid (i32.eqz (local.tee $at (call $digitsEnd (local.get $at)))))))
      (if (i32.eq (i32.load8_u (local.get $at)) (i32.const 46))
        (then (br_if $invalid (i32.eqz (local.tee $at (call $digitsEnd (i32.add (local.get $at) (i32.const 1))))))))
      (if (i32.eq (i32.or (i32.load8_u (local.get $at)) (i32.const 32)) (i32.const 101)) (then
        (local.set $word (i32.load8_u (local.tee $at (i32.add (local.get $at) (i32.const 1)))))
        (br_if $invalid (i32.eqz (local.tee $at (call $digitsEnd (i32.add (local.get $at)
          (i32.or (i32.eq (local.get $word) (i32.const 43)) (i32.eq (local.get $word) (i32.const 45))))))))))
      (br_if $invalid (i32.gt_u (i32.sub (local.get $at) (local.get $from)) (i32.const 64)))
      (return (local.get $at)))
    (i32.const 0))

  ;; The end of the digits at $from, or 0 if there are none.
  (func $digitsEnd (param $from i32) (result i32)
    (local $at i32)
    (local.set $at (i32.sub (local.get $from) (i32.const 1)))
    (loop $next
      (br_if $next (i32.lt_u
        (i32.sub (i32.load8_u (local.tee $at (i32.add (local.get $at) (i32.const 1)))) (i32.const 48))
        (i32.const 10))))
    (select (local.get $at) (i32.const 0) (i32.ne (local.get $at) (local.get $from))))
)
