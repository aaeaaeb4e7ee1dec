/** Reads the levels of an engine's tables from RocksDB's MANIFEST (db/log_format.h and db/version_edit.cc). */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { BenchError } from '../harness/figures.js'

export interface Table {
  /** The column family's id, which is its `Cf`. */
  readonly family: number
  readonly level: number
  readonly bytes: number
}

const blockBytes = 32 << 10
const headerBytes = 7
/** The types of a log fragment that end a record. */
const lastFragments = new Set([1, 4])
const tags = { deletedFile: 6, newFile: 103, family: 200, endOfFile: 1, lengthPrefixed: 1 << 13 }
/** The fields of the other tags: `n` is a number, and `s` a length-prefixed string. */
const skippedFields: Readonly<Record<number, string>> = {
  1: 's',
  2: 'n',
  3: 'n',
  4: 'n',
  5: 'ns',
  9: 'n',
  10: 'n',
  201: 's',
  203: 'n',
  300: 'n',
}

/** The live tables of an engine that is closed or idle. */
export function tablesOf(folder: string): Table[] {
  const manifest = readFileSync(join(folder, readFileSync(join(folder, 'CURRENT'), 'utf8').trim()))
  const tables = new Map<number, Table>()
  for (const record of recordsOf(manifest)) applyEdit(new Fields(record), tables)
  return [...tables.values()]
}

function* recordsOf(log: Buffer): Generator<Buffer> {
  let fragments: Buffer[] = []
  for (let at = 0; at + headerBytes <= log.length;) {
    const end = at + headerBytes + log.readUInt16LE(at + 4)
    fragments.push(log.subarray(at + headerBytes, end))
    if (lastFragments.has(log[at + 6]!)) {
      yield Buffer.concat(fragments)
      fragments = []
    }
    const left = blockBytes - (end % blockBytes)
    at = left < headerBytes ? end + left : end
  }
}

function applyEdit(fields: Fields, tables: Map<number, Table>): void {
  const added: { readonly level: number; readonly number: number; readonly bytes: number }[] = []
  let family = 0
  while (!fields.isDone) {
    const tag = fields.number()
    if (tag === tags.family) family = fields.number()
    else if (tag === tags.deletedFile) tables.delete(fields.skip('n').number())
    else if (tag === tags.newFile) {
      added.push({ level: fields.number(), number: fields.number(), bytes: fields.number() })
      fields.skip('ssnn')
      while (fields.number() !== tags.endOfFile) fields.skip('s')
    } else {
      const kinds = tag & tags.lengthPrefixed ? 's' : skippedFields[tag]
      if (kinds === undefined) throw new BenchError(`cannot read this RocksDB's MANIFEST: it has the tag ${tag}`)
      fields.skip(kinds)
    }
  }
  for (const { number, level, bytes } of added) tables.set(number, { family, level, bytes })
}

class Fields {
  #at = 0

  constructor(readonly bytes: Buffer) {}

  get isDone(): boolean {
    return this.#at >= this.bytes.length
  }

  /** Reads a varint. */
  number(): number {
    for (let value = 0, factor = 1; ; factor *= 128) {
      const byte = this.bytes.readUInt8(this.#at++)
      value += (byte & 127) * factor
      if (byte < 128) return value
    }
  }

  skip(kinds: string): this {
    for (const kind of kinds) {
      const value = this.number()
      if (kind === 's') this.#at += value
    }
    return this
  }
}
