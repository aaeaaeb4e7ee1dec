/** The one reader of text that people write: configuration, placement rules, transaction scripts and secrets. */
import { isUtf8 } from 'node:buffer'
import { closeSync, createReadStream, openSync, readSync } from 'node:fs'
import { Readable } from 'node:stream'
import { TextDecoder } from 'node:util'
import { encodingOf } from '../../common/encoding/bytes.js'

/** A text file cannot be read or decoded. The message names the file, and the line if there is one. */
export class TextFileError extends Error {
  override readonly name = 'TextFileError'
}

export interface TextLine {
  /** The line number, counted from 1. */
  readonly number: number
  /** The line without its line ending. Invalid bytes are U+FFFD. */
  readonly text: string
  /** Set if the line has bytes that are invalid in the file's encoding. It names neither file nor line. */
  readonly mistake?: string
}

/** The size limit of a file that is read whole, or of one line of a stream. A line must hold the largest value in hex. */
export const textBytesMax = 64 << 20
const chunkBytes = 64 << 10

const notUtf8 =
  'the line is not valid UTF-8; the encoding is probably Windows-1252 or Latin-1. Save the file as UTF-8, or convert it with ' +
  'iconv -f WINDOWS-1252 -t UTF-8'
const notUtf16 = 'the line is not valid UTF-16. Save the file as UTF-8'

/** `-` is standard input. */
export const nameOfFile = (path: string): string => (path === '-' ? 'standard input' : path)

/** An addition to a syntax error, for the characters that web pages and word processors put into pasted text. '': the line has none. */
export function pastedTextHint(line: string): string {
  const [found] = /[“”„‘’]|(?! )[\p{Zs}\p{Cf}]|^\s*```/u.exec(line) ?? []
  if (found === undefined) return ''
  if (found.endsWith('`')) return '. The line is a Markdown fence: remove it'
  const code = `U+${found.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}`
  return /\p{P}/u.test(found)
    ? `. The line has the typographic quote ${found} (${code}): use a plain "`
    : `. The line has the invisible character ${code}: remove it, or use a plain space`
}

/**
 * Converts the chunks of a file to UTF-8, with one character for each byte. Lines are split in that form, so that each can be checked
 * alone, and because `readline` would also end a line at U+2028.
 */
class Converter {
  readonly #decoder: TextDecoder
  /** Shows whether a U+FFFD stands for an invalid unit of UTF-16. undefined once one has. */
  #strict: TextDecoder | undefined
  #start = ''

  constructor(
    readonly path: string,
    start: Buffer,
  ) {
    this.#decoder = new TextDecoder(encodingOf(start))
    this.#strict = new TextDecoder(encodingOf(start), { fatal: true })
  }

  convert(chunk: Buffer, isLast: boolean): string {
    const text = this.#decoder.encoding === 'utf-8' ? chunk.toString('latin1') : this.#fromUtf16(chunk, !isLast)
    this.#start += text.substring(0, 2 - this.#start.length)
    if (!this.#start.includes('\0')) return text
    throw new TextFileError(
      `${nameOfFile(this.path)}:1: the file is binary, UTF-32, or UTF-16 without a byte order mark. Save it as UTF-8`,
    )
  }

  lineOf(number: number, converted: string): TextLine {
    const bytes = Buffer.from(converted, 'latin1')
    const mistake = this.#decoder.encoding === 'utf-8' ? notUtf8 : notUtf16
    // Concatenated files have a byte order mark at the start of later lines too.
    return { number, text: bytes.toString().replace(/^\ufeff+/, ''), ...(!isUtf8(bytes) && { mistake }) }
  }

  /** An invalid unit becomes an invalid byte. */
  #fromUtf16(chunk: Buffer, stream: boolean): string {
    try {
      this.#strict?.decode(chunk, { stream })
    } catch {
      this.#strict = undefined
    }
    const text = Buffer.from(this.#decoder.decode(chunk, { stream })).toString('latin1')
    return this.#strict === undefined ? text.replaceAll('\xef\xbf\xbd', '\xff') : text
  }
}

export function unreadable(path: string, error: unknown): TextFileError {
  if (error instanceof TextFileError) return error
  const { code = '', message } = error as NodeJS.ErrnoException
  const reasons: Record<string, string> = {
    ENOENT: 'there is no such file',
    EISDIR: 'it is a directory',
    EACCES: 'permission denied',
  }
  return new TextFileError(`${nameOfFile(path)} cannot be read: ${reasons[code] ?? message}`, { cause: error })
}

/** Every line of a file, including the invalid ones. @throws TextFileError */
export function readLines(path: string): TextLine[] {
  try {
    const bytes = readLimited(path)
    const converter = new Converter(path, bytes)
    const lines = converter.convert(bytes, true).split(/\r\n?|\n/)
    if (lines.at(-1) === '') lines.pop()
    return lines.map((line, at) => converter.lineOf(at + 1, line))
  } catch (error) {
    throw unreadable(path, error)
  }
}

/** A pipe or a device has no size that could be checked first. */
function readLimited(path: string): Buffer {
  const chunk = Buffer.alloc(chunkBytes)
  const chunks: Buffer[] = []
  const fd = openSync(path, 'r')
  try {
    for (let total = 0, count; (count = readSync(fd, chunk)) > 0;) {
      if ((total += count) > textBytesMax)
        throw new TextFileError(`${path} is larger than the limit of ${textBytesMax} bytes`)
      chunks.push(Buffer.copyBytesFrom(chunk, 0, count))
    }
    return Buffer.concat(chunks)
  } finally {
    closeSync(fd)
  }
}

/** The lines of a file or of standard input (`-`), as they arrive. @throws TextFileError */
export async function* streamLines(path: string): AsyncGenerator<TextLine> {
  const { createInterface } = await import('node:readline')
  const source = path === '-' ? process.stdin : createReadStream(path)
  let converter: Converter | undefined
  /** It also limits the length of a line, which `readline` does not. */
  async function* converted(): AsyncGenerator<string> {
    let lineBytes = 0
    for await (const chunk of source as AsyncIterable<Buffer>) {
      const text = (converter ??= new Converter(path, chunk)).convert(chunk, false)
      const lineStart = Math.max(text.lastIndexOf('\n'), text.lastIndexOf('\r')) + 1
      lineBytes = lineStart > 0 ? text.length - lineStart : lineBytes + text.length
      if (lineBytes > textBytesMax)
        throw new TextFileError(`${nameOfFile(path)} has a line that is longer than the limit of ${textBytesMax} bytes`)
      if (text !== '') yield text
    }
    yield converter?.convert(Buffer.alloc(0), true) ?? ''
  }
  const input = Readable.from(converted())
  let number = 0
  try {
    for await (const line of createInterface({ input, crlfDelay: Infinity })) yield converter!.lineOf(++number, line)
  } catch (error) {
    throw unreadable(path, error)
  } finally {
    // The caller may stop early, and an open standard input would keep the process running.
    input.on('error', () => {}).destroy()
    source.destroy()
  }
}

/** The whole text with LF line endings. @throws TextFileError at the first invalid line */
export function joinLines(path: string, lines: readonly TextLine[]): string {
  const bad = lines.find(line => line.mistake !== undefined)
  if (bad !== undefined) throw new TextFileError(`${nameOfFile(path)}:${bad.number}: ${bad.mistake}`)
  return lines.map(line => line.text).join('\n')
}

/** @throws TextFileError */
export const readText = (path: string): string => joinLines(path, readLines(path))
