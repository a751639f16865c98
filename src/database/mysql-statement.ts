/**
 * Skips the comments before a statement of MySQL or MariaDB.
 * Source  MySQL's manual, section 11.7 (comments).
 */

const COMMENTS = /^(?:\s|\/\*[\s\S]*?\*\/|(?:#|--(?=\s))[^\n]*\n)*/;

export const withoutLeadingComments = (statement: string): string => statement.replace(COMMENTS, "");
