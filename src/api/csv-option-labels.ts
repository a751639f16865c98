/** The names of a CSV file's options in the console: on its form, and in the node's advice. */
export const csvOptionLabels = {
  header: "Header",
  delimiter: "Delimiter",
  encoding: "Encoding",
  skip: "Lines to skip",
  decimalSeparator: "Decimal separator",
  dateFormat: "Date format",
  nullTexts: "Read as NULL",
  textColumns: "Text columns",
  skipTotals: "Skip totals",
} as const;
