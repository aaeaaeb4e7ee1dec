import { getStaticTOMLValue, parseTOML } from 'toml-eslint-parser'
import type { AST } from 'toml-eslint-parser'
import { pastedTextHint } from '../runtime/files/text-file.js'
import type { TextLine } from '../runtime/files/text-file.js'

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
export function readToml(text: string): TomlFile {
  const lines = text.split('\n')
  const mistakes: { place: Place; text: string }[] = []
  for (;;) {
    try {
      return { entries: entriesOf(parseTOML(lines.join('\n'))), mistakes }
    } catch (error) {
      const { lineNumber, column, message } = error as { lineNumber?: number; column?: number; message: string }
      if (lineNumber === undefined) throw error
      const at = Math.min(lineNumber, lines.length)
      mistakes.push({ place: { line: at, column: (column ?? 0) + 1 }, text: message + pastedTextHint(lines[at - 1]!) })
      if (mistakes.length >= syntaxMistakesMax || lines[at - 1] === '') return { entries: [], mistakes }
      lines[at - 1] = ''
    }
  }
}

export function readTomlLines(lines: readonly TextLine[]): TomlFile {
  const toml = readToml(lines.map(line => line.text).join('\n'))
  const garbledAt = toml.entries
    .filter(({ path, value }) => JSON.stringify([path, value]).includes('\ufffd'))
    .map(one => one.place.line)
  const garbled = lines.flatMap(({ number, text, mistake }) => {
    if (mistake === undefined) return []
    // A value may span lines, so the line belongs to the last entry that starts at or before it.
    const owner = toml.entries.findLast(entry => entry.place.line <= number)?.place.line ?? 0
    const isInValue = garbledAt.includes(owner) && !text.trimStart().startsWith('#')
    return [{ place: { line: number, column: text.indexOf('\ufffd') + 1 }, text: mistake, isInValue }]
  })
  return { ...toml, garbled }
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
