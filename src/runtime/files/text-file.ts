/** The one reader of text that people write: configuration, placement rules, transaction scripts and secrets. */
import { isUtf8 } from 'node:buffer'
import { closeSync, createReadStream, openSync, readSync } from 'node:fs'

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

type Encoding = 'UTF-8' | 'UTF-16LE' | 'UTF-16BE'

const notUtf8 =
  'is not valid UTF-8; the encoding is probably Windows-1252 or Latin-1. Save the file as UTF-8, or convert it with ' +
  'iconv -f WINDOWS-1252 -t UTF-8'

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

/** Splits bytes into lines. Reads UTF-8, and UTF-16 that starts with a byte order mark. Lines end with LF, CRLF or CR. */
export class LineDecoder {
  readonly #name: string
  #encoding: Encoding | undefined
  /** Bytes that are not decoded yet: the start of the file until its encoding is known, and later half a UTF-16 unit. */
  #bytes = Buffer.alloc(0)
  /** The unfinished line, one character per code unit. */
  #units = ''
  #isAfterCr = false
  #number = 0

  constructor(name: string) {
    this.#name = name
  }

  /** @param chunk  undefined: the input has ended @throws TextFileError */
  push(chunk: Uint8Array | undefined): TextLine[] {
    this.#bytes = Buffer.concat([this.#bytes, chunk ?? Buffer.alloc(0)])
    // Wait for enough bytes to detect the encoding, unless the first line is already complete: a program may be waiting for its result.
    if (this.#encoding === undefined && this.#bytes.length < 4 && chunk !== undefined && this.#bytes.at(-1) !== 0x0a)
      return []
    this.#encoding ??= this.#detect()
    const units = this.#takeUnits()
    const parts = (this.#isAfterCr ? units.replace(/^\n/, '') : units).split(/\r\n|\r|\n/)
    if (units !== '') this.#isAfterCr = units.endsWith('\r')
    parts[0] = this.#units + parts[0]!
    this.#units = parts.pop()!
    if (this.#units.length > textBytesMax) {
      throw new TextFileError(
        `${this.#name}:${this.#number + 1}: the line is longer than the limit of ${textBytesMax} bytes`,
      )
    }
    // A dangling half unit becomes a lone surrogate, which marks the line as invalid.
    const last = chunk === undefined ? this.#units + (this.#bytes.length > 0 ? '\ud800' : '') : ''
    return [...parts, ...(last === '' ? [] : [last])].map(part => this.#line(part))
  }

  #detect(): Encoding {
    const start = this.#bytes.toString('hex', 0, 4)
    const refuse = (what: string): never => {
      throw new TextFileError(`${this.#name}:1: the file is ${what}. Save it as UTF-8`)
    }
    if (start === 'fffe0000' || start === '0000feff') refuse('encoded as UTF-32')
    if (start.startsWith('fffe')) return 'UTF-16LE'
    if (start.startsWith('feff')) return 'UTF-16BE'
    if (this.#bytes.subarray(0, 2).includes(0)) refuse('binary, or UTF-16 without a byte order mark')
    return 'UTF-8'
  }

  #takeUnits(): string {
    const whole = this.#bytes.subarray(0, this.#encoding === 'UTF-8' ? undefined : this.#bytes.length & ~1)
    this.#bytes = this.#bytes.subarray(whole.length)
    if (this.#encoding === 'UTF-8') return whole.toString('latin1')
    return (this.#encoding === 'UTF-16BE' ? whole.swap16() : whole).toString('utf16le')
  }

  #line(units: string): TextLine {
    const bytes = this.#encoding === 'UTF-8' ? Buffer.from(units, 'latin1') : undefined
    const mistake =
      bytes === undefined
        ? /\p{Cs}/u.test(units) && `is not valid ${this.#encoding}. Save the file as UTF-8`
        : !isUtf8(bytes) && notUtf8
    // Concatenated files have a byte order mark at the start of later lines too.
    const text = (bytes?.toString() ?? units.replace(/\p{Cs}/gu, '\ufffd')).replace(/^\ufeff+/, '')
    return { number: ++this.#number, text, ...(mistake !== false && { mistake: `the line ${mistake}` }) }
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
  const [decoder, chunk] = [new LineDecoder(path), Buffer.alloc(chunkBytes)]
  const lines: TextLine[][] = []
  let fd: number | undefined
  try {
    fd = openSync(path, 'r')
    for (let total = 0, count; (count = readSync(fd, chunk)) > 0;) {
      if ((total += count) > textBytesMax)
        throw new TextFileError(`${path} is larger than the limit of ${textBytesMax} bytes`)
      lines.push(decoder.push(chunk.subarray(0, count)))
    }
    return [...lines.flat(), ...decoder.push(undefined)]
  } catch (error) {
    throw unreadable(path, error)
  } finally {
    if (fd !== undefined) closeSync(fd)
  }
}

/** The lines of a file or of standard input (`-`), as they arrive. @throws TextFileError */
export async function* streamLines(path: string): AsyncGenerator<TextLine> {
  const decoder = new LineDecoder(nameOfFile(path))
  try {
    for await (const chunk of path === '-' ? process.stdin : createReadStream(path))
      yield* decoder.push(chunk as Buffer)
  } catch (error) {
    throw unreadable(path, error)
  }
  yield* decoder.push(undefined)
}

/** The whole text with LF line endings. @throws TextFileError at the first invalid line */
export function joinLines(path: string, lines: readonly TextLine[]): string {
  const bad = lines.find(line => line.mistake !== undefined)
  if (bad !== undefined) throw new TextFileError(`${nameOfFile(path)}:${bad.number}: ${bad.mistake}`)
  return lines.map(line => line.text).join('\n')
}

/** @throws TextFileError */
export const readText = (path: string): string => joinLines(path, readLines(path))
