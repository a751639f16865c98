/** The longest delay of a JavaScript timer, in milliseconds. With a longer one, it fires immediately. */
export const TIMER_MS_MAX = 0x7fff_ffff;
