import { emptyBytes } from '../../common/encoding/bytes.js'
import type { StoreId } from '../../common/ids.js'
import type { V1Keys } from '../../gateway/keys/v1-keys.js'
import { v1KeysOf, viewOf, type Port } from '../../gateway/keys/key-view.js'
import { keyBytes, keyText, textRangesOverlap, type TextRange } from '../../pd/core/key-text.js'
import type { StoreMeta } from '../../wire/messages.js'

export const allKeys: TextRange = { start: '', end: '' }

export const hexOf = (text: string): string => Buffer.from(text, 'latin1').toString('hex').toUpperCase()

/** Region boundaries as TiKV's clients see them over gRPC: engine keys, except with API version 1 (gateway/keys/v1-keys.ts). */
export class ClientKeys {
  readonly #v1Keys: V1Keys | undefined
  /** All keys of the view. */
  readonly view: TextRange

  constructor(stores: ReadonlyMap<StoreId, StoreMeta>, port: Port = 'extra') {
    this.#v1Keys = v1KeysOf(viewOf(port, [...stores.values()]))
    this.view = this.range(emptyBytes, emptyBytes)
  }

  get isTranslated(): boolean {
    return this.#v1Keys !== undefined
  }

  isVisible(range: TextRange): boolean {
    return textRangesOverlap(range, this.view)
  }

  engineKey(key: Uint8Array): Uint8Array {
    return this.#v1Keys?.boundary(key) ?? key
  }

  range(start: Uint8Array, end: Uint8Array): TextRange {
    return { start: keyText(this.engineKey(start)), end: keyText(this.#v1Keys?.endBoundary(end) ?? end) }
  }

  /** A range that is invisible to clients keeps its engine keys. */
  hex({ start, end }: TextRange): readonly [start: string, end: string] {
    const { startKey, endKey } = this.#v1Keys?.region({ startKey: keyBytes(start), endKey: keyBytes(end) }) ?? {}
    return [hexOf(startKey ? keyText(startKey) : start), hexOf(endKey ? keyText(endKey) : end)]
  }
}
