import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { isPrivateMode } from '../../src/runtime/files/secret-mode.js'
import { LineDecoder, readText } from '../../src/runtime/files/text-file.js'
import type { TextLine } from '../../src/runtime/files/text-file.js'
import { folder } from '../cli/kit.js'

const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le')

function linesOf(bytes: Buffer, chunkBytes = bytes.length): TextLine[] {
  const decoder = new LineDecoder('file')
  const lines: TextLine[] = []
  for (let at = 0; at < bytes.length; at += chunkBytes) lines.push(...decoder.push(bytes.subarray(at, at + chunkBytes)))
  return [...lines, ...decoder.push(undefined)]
}

t.test('every encoding and line ending gives the same lines, however the bytes are chunked', async t => {
  const lines = ['Zürich', '', '東京 🗻', 'x']
  for (const text of ['\n', '\r\n', '\r'].flatMap(end => [lines.join(end), lines.join(end) + end])) {
    for (const bytes of [Buffer.from(text), Buffer.from(`\ufeff${text}`), utf16(text), utf16(text).swap16()]) {
      const expected = lines.map((line, at) => ({ number: at + 1, text: line }))
      t.strictSame(
        [1, 2, 3, 1_000].map(size => linesOf(bytes, size)),
        [expected, expected, expected, expected],
      )
    }
  }
  t.strictSame(
    new LineDecoder('file').push(Buffer.from('a\n')),
    [{ number: 1, text: 'a' }],
    'a short first line does not wait',
  )
})

t.test('an error names the file, the line and the cause', async t => {
  const dir = folder(t)
  const read = (bytes: Buffer) => (): string => {
    writeFileSync(join(dir, 'input'), bytes)
    return readText(join(dir, 'input'))
  }
  t.throws(read(Buffer.from('a\nZürich\n', 'latin1')), /input:2: .*not valid UTF-8.*Windows-1252/)
  t.throws(read(Buffer.from('a = 1', 'utf16le')), /input:1: .*UTF-16 without a byte order mark/)
  t.throws(read(Buffer.from('fffe000061000000', 'hex')), /UTF-32/)
  t.throws(read(utf16('a\nbc').subarray(0, -1)), /input:2: .*not valid UTF-16LE/)
  t.equal(read(Buffer.from('\ufffd'))(), '\ufffd', 'a replacement character that is really there is text')
  t.throws(() => readText(join(dir, 'absent')), /absent cannot be read: there is no such file/)
  t.throws(() => readText(dir), /it is a directory/)
})

t.test('a secret may be readable by its group only if root owns it', async t => {
  const accepted = [
    [0o600, 1_000, 1_000],
    [0o440, 0, 999],
    [0o640, 0, 999],
    [0o440, 0, 0],
  ] as const
  const refused = [
    [0o440, 1_000, 999],
    [0o444, 0, 999],
    [0o460, 0, 999],
    [0o640, 0, 0],
  ] as const
  for (const [mode, uid, gid] of accepted) t.ok(isPrivateMode({ mode, uid, gid }), `${mode.toString(8)} ${uid}:${gid}`)
  for (const [mode, uid, gid] of refused)
    t.notOk(isPrivateMode({ mode, uid, gid }), `${mode.toString(8)} ${uid}:${gid}`)
})
