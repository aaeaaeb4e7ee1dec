/** Reads TiDB's schema keys, which start with `m`. They hold strings, and hashes whose fields are mostly JSON objects. */
import { concatBytes, equalBytes, fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { decodeBytes, encodeBytes } from '../../common/encoding/memcomparable.js'
import type { Row } from '../../common/encoding/rows.js'
import type { Ts } from '../../common/ids.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import type { KeyRange } from '../../common/keys/key-range.js'

/** Scans the cluster's transactional rows. */
export type TxnPages = (range: KeyRange, ts: Ts | 'latest') => AsyncIterable<{ readonly rows: readonly Row[] }>

const mark = utf8('m')
const stringType = utf8('\0\0\0\0\0\0\0s')
const hashType = utf8('\0\0\0\0\0\0\0h')
const hashPrefix = (hash: string): Uint8Array => concatBytes(mark, encodeBytes(utf8(hash)), hashType)

/** The field that a key names; undefined if it is not the key of a hash. */
export function hashFieldOf(key: Uint8Array): string | undefined {
  const hash = key[0] === mark[0] ? decodeBytes(key.subarray(1)) : undefined
  if (hash === undefined) return undefined
  const rest = key.subarray(1 + hash.taken)
  const field = equalBytes(rest.subarray(0, hashType.length), hashType) && decodeBytes(rest.subarray(hashType.length))
  return field ? fromUtf8(field.plain) : undefined
}

export function objectOf(json: Uint8Array | undefined): Record<string, unknown> | undefined {
  const parsed = json && parseJson(fromUtf8(json))
  return parsed?.ok === true && isObject(parsed.value) ? parsed.value : undefined
}

export class TidbMeta {
  /** @param codec  where TiDB's keys are */
  constructor(
    readonly pages: TxnPages,
    readonly codec: KeyCodec,
    readonly ts: Ts | 'latest',
  ) {}

  /** The values of the keys with a prefix. @param prefix  its last byte is below 0xff */
  async *values(prefix: Uint8Array): AsyncGenerator<Uint8Array, void> {
    const range = this.codec.engineRange(prefix, prefix.with(-1, prefix.at(-1)! + 1))
    for await (const { rows } of this.pages(range, this.ts)) for (const { value } of rows) yield value
  }

  async string(name: string): Promise<string | undefined> {
    const value = await this.#first(concatBytes(mark, encodeBytes(utf8(name)), stringType))
    return value && fromUtf8(value)
  }

  async object(hash: string, field: string): Promise<Record<string, unknown> | undefined> {
    return objectOf(await this.#first(concatBytes(hashPrefix(hash), encodeBytes(utf8(field)))))
  }

  /** The objects of a hash, in the order of their fields. */
  async *objects(hash: string): AsyncGenerator<Record<string, unknown>, void> {
    for await (const value of this.values(hashPrefix(hash))) {
      const object = objectOf(value)
      if (object !== undefined) yield object
    }
  }

  /** The ids of a database's tables with the given names. All names are in lower case. */
  async tableIds(database: string, names: readonly string[]): Promise<number[]> {
    const ids: number[] = []
    for (const schemaId of await this.#idsIn('DBs', 'db_name', [database]))
      ids.push(...(await this.#idsIn(`DB:${schemaId}`, 'name', names)))
    return ids
  }

  async #idsIn(hash: string, nameField: string, names: readonly string[]): Promise<number[]> {
    const ids: number[] = []
    for await (const { id, [nameField]: name } of this.objects(hash))
      if (Number.isSafeInteger(id) && isObject(name) && names.includes(name['L'] as string)) ids.push(id as number)
    return ids
  }

  async #first(prefix: Uint8Array): Promise<Uint8Array | undefined> {
    for await (const value of this.values(prefix)) return value
    return undefined
  }
}
