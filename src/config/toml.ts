import { getStaticTOMLValue, parseTOML, type AST } from 'toml-eslint-parser'
import { pastedTextHint, readLines, TextFileError, type TextLine } from '../runtime/files/text-file.js'

export interface Place {
  readonly line: number
  readonly column: number
}

/** One `key = value` of a file, with its full path and its position. */
export interface TomlEntry {
  readonly path: readonly string[]
  readonly value: unknown
  readonly place: Place
}

export interface TomlFile {
  readonly entries: readonly TomlEntry[]
  readonly mistakes: readonly { readonly place: Place; readonly text: string }[]
  /** Lines with invalid bytes. `isInValue`: the bytes are part of a key or value, and not only of a comment. */
  readonly garbled?: readonly { readonly place: Place; readonly text: string; readonly isInValue: boolean }[]
}

const syntaxMistakesMax = 100

/** Parses TOML and records each entry's position. An invalid line is reported and blanked, so that all syntax errors appear together. */
export function readToml(text: string, invalidLines: readonly TextLine[] = []): TomlFile {
  const lines = text.split('\n')
  const mistakes: { place: Place; text: string }[] = []
  for (;;) {
    try {
      const program = parseTOML(lines.join('\n'))
      return { entries: entriesOf(program), mistakes, garbled: garbledIn(program.tokens, invalidLines) }
    } catch (error) {
      const { lineNumber, column, message } = error as { lineNumber?: number; column?: number; message: string }
      if (lineNumber === undefined) throw error
      const at = Math.min(lineNumber, lines.length)
      mistakes.push({ place: { line: at, column: (column ?? 0) + 1 }, text: message + pastedTextHint(lines[at - 1]!) })
      if (mistakes.length >= syntaxMistakesMax || lines[at - 1] === '')
        return { entries: [], mistakes, garbled: garbledIn([], invalidLines) }
      lines[at - 1] = ''
    }
  }
}

/** @param tokens  the parser leaves comments out of them */
function garbledIn(tokens: readonly AST.Token[], invalidLines: readonly TextLine[]): NonNullable<TomlFile['garbled']> {
  const places = tokens.filter(({ value }) => value.includes('\ufffd')).map(({ loc }) => loc)
  return invalidLines.map(({ number, text, mistake }) => ({
    place: { line: number, column: text.indexOf('\ufffd') + 1 },
    text: mistake!,
    isInValue: places.some(({ start, end }) => start.line <= number && number <= end.line),
  }))
}

/** @throws TextFileError */
export function readTomlFile(path: string): TomlFile & { readonly text: string } {
  const lines = readLines(path)
  const text = lines.map(line => line.text).join('\n')
  const invalidLines = lines.filter(line => line.mistake !== undefined)
  return { ...readToml(text, invalidLines), text }
}

/** The text of a TOML file, which may have invalid bytes only in comments. @throws TextFileError */
export function readTomlText(path: string): string {
  const { text, garbled = [] } = readTomlFile(path)
  const bad = garbled.find(({ isInValue }) => isInValue)
  if (bad !== undefined) throw new TextFileError(`${path}:${bad.place.line}: ${bad.text}`)
  return text
}

function entriesOf(program: AST.TOMLProgram): TomlEntry[] {
  const entries: TomlEntry[] = []
  for (const statement of program.body[0].body) {
    if (statement.type === 'TOMLKeyValue') {
      addKeyValue(entries, [], statement)
      continue
    }
    const path = statement.resolvedKey.map(String)
    for (const pair of statement.body) addKeyValue(entries, path, pair)
  }
  return entries
}

function addKeyValue(entries: TomlEntry[], table: readonly string[], pair: AST.TOMLKeyValue): void {
  const path = [...table, ...pair.key.keys.map(key => (key.type === 'TOMLBare' ? key.name : key.value))]
  const { line, column } = pair.loc.start
  entries.push({ path, value: getStaticTOMLValue(pair.value), place: { line, column: column + 1 } })
}
