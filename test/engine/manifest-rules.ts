/** Reads a MANIFEST, and applies the checks with which RocksDB 7.8 refuses one (db/version_edit.cc, db/version_builder.cc). */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fastCrc32c } from '../../src/engine/native.js'

interface ListedFile {
  readonly number: number
  readonly family: number
  readonly level: number
  readonly boundTypes: readonly number[]
  readonly smallestSequence: number
  readonly largestSequence: number
}

const blockBytes = 32_768
const Tag = { comparator: 1, deletedFile: 6, newFile: 103, family: 200, familyName: 201, ignorable: 1 << 13 } as const
const tagsWithNumber = [2, 3, 4, 9, 10, 203, 300]
/** A delete, a put and a range tombstone. */
const knownTypes = [0x0, 0x1, 0xf]

function* recordsOf(log: Buffer): Generator<Buffer> {
  let fragments: Buffer[] = []
  for (let at = 0; at + 7 <= log.length;) {
    const end = at + 7 + log.readUInt16LE(at + 4)
    const crc = fastCrc32c(log.subarray(at + 6, end), 0)
    assert.equal(log.readUInt32LE(at), (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0, `the checksum at ${at}`)
    fragments.push(log.subarray(at + 7, end))
    const endsRecord = log[at + 6] === 1 || log[at + 6] === 4
    if (endsRecord) {
      yield Buffer.concat(fragments)
      fragments = []
    }
    const rest = blockBytes - (end % blockBytes)
    at = rest < 7 ? end + rest : end
  }
}

class Edit {
  family = 0
  readonly deleted: number[] = []
  readonly added: Omit<ListedFile, 'family'>[] = []
  #at = 0

  constructor(readonly record: Buffer) {
    while (this.#at < record.length) {
      const tag = this.#number()
      if (tag === Tag.family) this.family = this.#number()
      else if (tag === Tag.deletedFile) this.deleted.push(this.#numbers(2)[1]!)
      else if (tag === Tag.newFile) this.#readFile()
      else if (tagsWithNumber.includes(tag)) this.#number()
      else {
        assert(tag === Tag.comparator || tag === Tag.familyName || (tag & Tag.ignorable) !== 0, `unknown tag ${tag}`)
        this.#bytes()
      }
    }
  }

  #readFile(): void {
    const [level = 0, number = 0] = this.#numbers(3)
    const boundTypes = [this.#bytes().at(-8)!, this.#bytes().at(-8)!]
    const [smallestSequence = 0, largestSequence = 0] = this.#numbers(2)
    for (let field = this.#number(); field !== 1; field = this.#number()) {
      assert(field < 64, `field ${field} of a file may not be ignored`)
      this.#bytes()
    }
    this.added.push({ number, level, boundTypes, smallestSequence, largestSequence })
  }

  #number(): number {
    let value = 0
    for (let weight = 1; ; weight *= 128) {
      const byte = this.record.readUInt8(this.#at++)
      value += (byte & 0x7f) * weight
      if (byte < 0x80) return value
    }
  }

  #numbers(count: number): number[] {
    return Array.from({ length: count }, () => this.#number())
  }

  #bytes(): Buffer {
    const length = this.#number()
    this.#at += length
    return this.record.subarray(this.#at - length, this.#at)
  }
}

function level0Refusals(files: readonly ListedFile[]): string[] {
  const newestFirst = [...files].sort(
    (left, right) => right.largestSequence - left.largestSequence || right.smallestSequence - left.smallestSequence,
  )
  return newestFirst.slice(1).flatMap((older, at) => {
    const newer = newestFirst[at]!
    const isOrdered =
      older.smallestSequence === older.largestSequence
        ? older.largestSequence < newer.largestSequence || older.largestSequence === 0
        : older.smallestSequence < newer.smallestSequence
    return isOrdered ? [] : [`files ${newer.number} and ${older.number} of level 0 are misordered`]
  })
}

export interface ManifestCheck {
  /** Why RocksDB 7.8 would refuse the MANIFEST, after any of its records: a crash can end it there. */
  readonly refusals: readonly string[]
  readonly files: readonly ListedFile[]
}

export function checkManifest(folder: string): ManifestCheck {
  const name = readFileSync(join(folder, 'CURRENT'), 'utf8').trim()
  const refusals: string[] = []
  let files: ListedFile[] = []
  for (const record of recordsOf(readFileSync(join(folder, name)))) {
    const { family, deleted, added } = new Edit(record)
    files = [...files.filter(file => !deleted.includes(file.number)), ...added.map(file => ({ ...file, family }))]
    for (const { number, boundTypes } of added) {
      const unknown = boundTypes.find(type => !knownTypes.includes(type))
      if (unknown !== undefined) refusals.push(`file ${number} has a bound of type ${unknown}`)
    }
    refusals.push(...level0Refusals(files.filter(file => file.family === family && file.level === 0)))
  }
  return { refusals: [...new Set(refusals)], files }
}
