/**
 * Warns about a schema whose reads do not return what is stored, in one of the ways that damage data.
 *
 * Standard Schema does not describe a schema, so the only way to find out is to run it again. That happens only for a value that the
 * schema has changed, and after the first calls only for a sample of them. It never delays or fails the call.
 */
import { ignore } from '../../common/assert.js'
import { copyBytes } from '../../common/encoding/bytes.js'
import { keyText } from '../errors.js'
import type { WarningSink } from '../warnings.js'
import { encodedBytes, isPromise, storedValue } from './value-codecs.js'
import type { SchemaCodec } from './value-codecs.js'
import { differenceOf, lacksField } from './value-difference.js'

/** So many reads are checked, and after them one in so many. The same holds for writes that the schema changes. */
const sampleSize = 100
const isSampled = (count: number): boolean => count <= sampleSize || count % sampleSize === 0

const advice = "Write the values with a codec that has { store: 'output' }"
const texts = {
  stripped: `strips a field from what reads return, but that field is stored. ${advice}`,
  unstable: `returns another value at each read of the same bytes, as a generated default does. ${advice}`,
  unstableOutput:
    'returns another value at each read of the same bytes. If a transform reads the clock, set that field before the write instead. ' +
    'If a generated default is new, read each value and write it back',
  repeated: 'changes a value again each time that it is read and written back. Transform the value before you write it',
} as const

interface Family {
  readonly codec: SchemaCodec
  readonly start: Uint8Array
}

interface Checks {
  reads: number
  changedWrites: number
  readonly reported: Set<keyof typeof texts>
  /** The last value that the schema has changed. A default from the clock shows only when it is read again later. */
  earlier?: { readonly bytes: Uint8Array; readonly output: unknown }
}

/** The checks of one family of keys. Each client has its own counts, so that a simulation's seeds do not affect each other. */
export class SchemaWarnings {
  readonly #family: Family
  readonly #ofClients = new WeakMap<WarningSink, Checks>()

  constructor(family: Family) {
    this.#family = family
  }

  /** @param output  what the codec has decoded from `bytes` */
  check(warn: WarningSink, bytes: Uint8Array, output: unknown, during: 'read' | 'write'): void {
    const checks: Checks = this.#ofClients.get(warn) ?? { reads: 0, changedWrites: 0, reported: new Set() }
    this.#ofClients.set(warn, checks)
    if (during === 'read' && !isSampled(++checks.reads)) return
    const report = (kind: keyof typeof texts): void => {
      checks.reported.add(kind)
      warn('KARST_SCHEMA_CHANGES_VALUE', `the schema of ${keyText(this.#family.start)} ${texts[kind]}`)
    }
    this.#check(checks, copyBytes(bytes), output, during, report).catch((error: unknown) => {
      ignore(error, 'an output that cannot be written back cannot be transformed twice')
    })
  }

  async #check(
    checks: Checks,
    bytes: Uint8Array,
    given: unknown,
    during: 'read' | 'write',
    report: (kind: keyof typeof texts) => void,
  ): Promise<void> {
    const { codec } = this.#family
    const decoding = codec[storedValue]!(bytes)
    const stored = isPromise(decoding) ? await decoding : decoding
    if (differenceOf(stored, given) === undefined) return
    if (during === 'write') {
      if (lacksField(given, stored)) report('stripped')
      if (!isSampled(++checks.changedWrites)) return
    }
    const unstable = codec.checksWrites === true ? 'unstable' : 'unstableOutput'
    const { reported } = checks
    if (reported.has(unstable) && reported.has('repeated')) return
    // The program may change the value that it was given.
    const output = await codec.decode(bytes)
    const { earlier } = checks
    checks.earlier = { bytes, output }
    for (const read of earlier === undefined ? [checks.earlier] : [checks.earlier, earlier]) {
      if (reported.has(unstable)) break
      if (differenceOf(await codec.decode(read.bytes), read.output) !== undefined) report(unstable)
    }
    if (reported.has('repeated')) return
    const again = await codec.decode(encodedBytes(codec.encode(output)))
    if (differenceOf(again, output) !== undefined) report('repeated')
  }
}
