/**
 * Keeps a spreadsheet from running exported text as a formula, by putting an apostrophe before it.
 *
 * An apostrophe is also ordinary text, so a cell cannot show whether it was escaped. The header does: an escaped column's name ends with
 * a mark, which survives when a spreadsheet saves the file again. A column without the mark is never unescaped.
 */
export const escapeMark = ' [karst-escaped]'

/** It also matches text that only looks escaped, so that unescaping is exact. The full-width signs count in East Asian locales. */
const formula = /^'*(?:[\t\r\n]|\s*[-=+@－＝＋＠])/

export const escapeFormula = (text: string): string => (formula.test(text) ? `'${text}` : text)
export const unescapeFormula = (text: string): string =>
  text.startsWith("'") && formula.test(text) ? text.slice(1) : text
