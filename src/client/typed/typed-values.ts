/** Applies the codecs of typed keys to the arguments and results of calls. With a plain key, each function changes nothing. */
import { equalBytes } from '../../common/encoding/bytes.js'
import type { Row } from '../../common/encoding/rows.js'
import { toBytes, type Bytes } from '../arguments.js'
import { andThen, isPromise } from '../values/value-codecs.js'
import { familyOf, type ValueFamily } from '../values/value-keys.js'

/** Decodes the value of one key. It returns a promise if the codec is asynchronous. */
export type Decode = (bytes: Uint8Array | undefined) => unknown

/** @returns undefined for a plain key */
export function decoderOf(key: Bytes): Decode | undefined {
  const family = familyOf(key)
  if (family === undefined) return undefined
  const own = Uint8Array.from(key as Uint8Array)
  return bytes => family.decode(own, bytes)
}

/** Decodes the `value` of a result that has other fields too. */
export const decodeField = <T extends { readonly value: Uint8Array | undefined }>(found: T, decode: Decode): unknown =>
  andThen(decode(found.value), value => ({ ...found, value }))

/** @returns undefined if all keys are plain */
export function batchDecoderOf(
  keys: readonly Bytes[],
): ((values: readonly (Uint8Array | undefined)[]) => Promise<unknown[]>) | undefined {
  if (!keys.some(key => familyOf(key) !== undefined)) return undefined
  const decoders = keys.map(key => decoderOf(key))
  return values => mapInOrder(values, (value, at) => (decoders[at] === undefined ? value : decoders[at](value)))
}

/** The rows of a page with typed keys and values. With `keysOnly`, the values are undefined. */
export async function decodeRows(family: ValueFamily, rows: readonly Row[], keysOnly: boolean): Promise<Row[]> {
  const values = keysOnly ? [] : await mapInOrder(rows, ({ key, value }) => family.decode(key, value))
  return rows.map(({ key }, at) => ({ key: family.attach(Uint8Array.from(key)), value: values[at] as Uint8Array }))
}

/** Awaits only the results that are promises, and one at a time, so that no rejection is left unhandled. */
async function mapInOrder<T>(items: readonly T[], map: (item: T, at: number) => unknown): Promise<unknown[]> {
  const results: unknown[] = []
  for (const [at, item] of items.entries()) {
    const result = map(item, at)
    results.push(isPromise(result) ? await result : result)
  }
  return results
}

/** Stands for the value of a delete, which no codec may see. */
export const noValue = new Uint8Array(0)

/** A value to write. */
export interface Encoded {
  readonly bytes: Uint8Array
  /** An asynchronous schema is still validating the value. The write must wait for it. */
  readonly checking: Promise<unknown> | undefined
}

/** @returns undefined for a plain key. @throws InvalidValueError */
export function encodeValue(key: Bytes, value: unknown): Encoded | undefined {
  const family = familyOf(key)
  if (family === undefined || value === noValue) return undefined
  const own = Uint8Array.from(key as Uint8Array)
  const bytes = toBytes(family.encode(own, value), 'an encoded value')
  const checked = family.codec.checksWrites === true ? family.decode(own, bytes, 'write') : undefined
  if (!isPromise(checked)) return { bytes, checking: undefined }
  // The call may fail for another reason before it awaits the check.
  checked.then(undefined, () => undefined)
  return { bytes, checking: checked }
}

/** Whether a value that was read would be written as these bytes. The output of a schema may not be writable at all. */
export function encodesAs({ codec }: ValueFamily, value: unknown, bytes: Uint8Array): boolean {
  try {
    return equalBytes(toBytes(codec.encode(value), 'an encoded value'), bytes)
  } catch {
    return false
  }
}
