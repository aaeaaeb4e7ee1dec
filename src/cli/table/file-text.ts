/** Reads the text of a file to import, in the encoding that the user has named. */
import { isUtf8 } from 'node:buffer'
import { createReadStream } from 'node:fs'
import iconv from 'iconv-lite'
import { textBytesMax, unreadable } from '../../runtime/files/text-file.js'
import { usageError } from '../../runtime/process/command-error.js'
import { BadRow } from './bad-row.js'

export interface Line {
  /** Counted from 1. */
  readonly number: number
  readonly text: string
  /** LF, CRLF or CR. Empty if the file ends without one. */
  readonly ending: string
}

/** It holds a row of the largest size, even if JSON needs six characters for each byte. */
export const rowCharsMax = textBytesMax

const lineFeed = 0x0a
const carriageReturn = 0x0d

/**
 * Cuts bytes after each one that may end a line, with the zeros that follow it in UTF-16 and UTF-32.
 * @param isUtf8File  whole lines that are valid stay in one piece, because the decoder cannot fail on them
 */
function* pieces(bytes: Buffer, isUtf8File: boolean): Generator<Buffer> {
  const first = bytes.indexOf(lineFeed) + 1
  const last = bytes.lastIndexOf(lineFeed) + 1
  if (isUtf8File && isUtf8(bytes.subarray(first, last))) {
    yield* pieces(bytes.subarray(0, first), false)
    yield bytes.subarray(first, last)
    return yield* pieces(bytes.subarray(last), false)
  }
  let start = 0
  for (let at = 0; at < bytes.length; at++) {
    if (bytes[at] !== lineFeed && bytes[at] !== carriageReturn) continue
    while (bytes[at + 1] === 0) at++
    yield bytes.subarray(start, (start = at + 1))
  }
  yield bytes.subarray(start)
}

async function* chunksOf(path: string): AsyncGenerator<Buffer> {
  try {
    yield* path === '-' ? process.stdin : createReadStream(path)
  } catch (error) {
    throw unreadable(path, error)
  }
}

/** The lines of a file or of standard input (`-`), several at a time. @throws BadRow, TextFileError */
export async function* fileLines(path: string, encoding: string): AsyncGenerator<Line[]> {
  if (!(iconv.encodingExists(encoding) as boolean))
    throw usageError(`--encoding ${encoding} is unknown: try utf-8, utf-16le, utf-16be or windows-1252`)
  const decoder = iconv.getDecoder(encoding, { fatal: true })
  let number = 1
  /** The line that is not complete yet. It may end with a CR, which an LF can still follow. */
  let rest = ''
  const split = (text: string, isLast: boolean): Line[] => {
    const parts = text.split(isLast ? /(\r\n?|\n)/ : /(\r\n|\r(?!$)|\n)/)
    rest = parts.pop()!
    if (isLast && rest !== '') parts.push(rest, '')
    return Array.from({ length: parts.length / 2 }, (_, at) => ({
      number: number++,
      text: parts[2 * at]!,
      ending: parts[2 * at + 1]!,
    }))
  }
  /** The text since the last complete line. The decoder gets one line at a time, so this shows where it has failed. */
  let unsplit: string[] = []
  let unsplitChars = 0
  const decode = (piece: Buffer | undefined): void => {
    try {
      const text = (piece === undefined ? decoder.end() : decoder.write(piece)) ?? ''
      unsplit.push(text)
      unsplitChars += text.length
    } catch (error) {
      if (!(error instanceof TypeError)) throw error
      const advice = 'pass the encoding of the file, such as --encoding windows-1252 or --encoding utf-16le'
      const line = number + (unsplit.join('').match(/\r\n?|\n/g)?.length ?? 0)
      throw new BadRow({ line }, `the line is not valid ${encoding}: ${advice}`)
    }
  }
  for await (const chunk of chunksOf(path)) {
    const known = unsplit.length
    for (const piece of pieces(chunk, /^utf-?8$/i.test(encoding))) decode(piece)
    // Splitting a long line again for each chunk would take quadratic time.
    if (unsplit.slice(known).some(text => /[\r\n]/.test(text))) {
      yield split(unsplit.join(''), false)
      unsplit = [rest]
      unsplitChars = rest.length
    }
    if (unsplitChars > rowCharsMax)
      throw new BadRow({ line: number }, `the line is longer than the limit of ${rowCharsMax} characters`)
  }
  decode(undefined)
  yield split(unsplit.join(''), true)
}
