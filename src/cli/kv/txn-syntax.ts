/** The syntax of `karst kv txn`: statements, words and quotes. */
import { usageError } from '../../runtime/process/command-error.js'

export interface Word {
  readonly text: string
  readonly isQuoted: boolean
}
export type Statement = readonly Word[]

/** In a line, `;` may be part of a word. It ends a statement at the end of the line, and before a comment or another statement. */
const lineEnd =
  /;(?=\s*$|\s+#|\s+(?:begin|commit|rollback|get|getForUpdate|put|insert|del|delete|lock|scan|quit|exit|help)(?:[\s;]|$))/iy
const argumentEnd = /[;\n]/y

function endsAt(pattern: RegExp, text: string, at: number): boolean {
  pattern.lastIndex = at
  return (text[at] === ';' || text[at] === '\n') && pattern.test(text)
}

/** Finds the closing quote. It uses a loop, because a regular expression overflows the stack on a value of megabytes. */
function closingQuote(text: string, opening: number): number {
  for (let at = opening + 1; at < text.length; at += text[at] === '\\' ? 2 : 1) if (text[at] === '"') return at
  throw usageError(
    `a quote is not closed: ${text.substring(opening, opening + 80)}. ` +
      `Inside quotes, write \\" for a quote and \\\\ for a backslash`,
  )
}

function parse(text: string, end: RegExp): Statement[] {
  const statements: Word[][] = [[]]
  const isEnd = (at: number): boolean => endsAt(end, text, at)
  for (let at = 0; at < text.length;) {
    const words = statements.at(-1)!
    const start = at
    if (isEnd(at)) {
      statements.push([])
      at++
    } else if (/\s/.test(text[at]!)) at++
    else if (text[at] === '#' && words.length === 0) {
      while (at < text.length && (end === lineEnd || !isEnd(at))) at++
    } else if (text[at] === '"') {
      at = closingQuote(text, start) + 1
      words.push({ text: text.substring(start + 1, at - 1).replace(/\\(["\\])/g, '$1'), isQuoted: true })
    } else {
      while (at < text.length && !/[\s"]/.test(text[at]!) && !isEnd(at)) at++
      words.push({ text: text.substring(start, at), isQuoted: false })
    }
  }
  return statements.filter(words => words.length > 0)
}

/** Parses the statements in one line of a file or of the prompt. @throws CommandError */
export const statementsOfLine = (line: string): Statement[] => parse(line, lineEnd)
/** Statements on the command line, where every unquoted `;` and newline ends one. @throws CommandError */
export const statementsOfArgument = (text: string): Statement[] => parse(text, argumentEnd)
