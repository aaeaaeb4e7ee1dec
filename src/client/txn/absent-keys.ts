import { textKey } from '../../common/encoding/bytes.js'

interface Stretch {
  readonly start: string
  readonly end: string
  /** The keys of [start, end) that exist. */
  readonly present: ReadonlySet<string>
}

/** Beyond these limits the earliest stretch, or all single keys, are forgotten. */
const stretchesMax = 64
const keysMax = 65_536

/** Wire keys that a snapshot is known not to have, so that reading them needs no request. A snapshot never changes. */
export class AbsentKeys {
  readonly #keys = new Set<string>()
  readonly #stretches: Stretch[] = []

  add(key: Uint8Array): void {
    if (this.#keys.size === keysMax) this.#keys.clear()
    this.#keys.add(textKey(key))
  }

  /** Records that [start, end) has only these keys. */
  addAllBut(start: Uint8Array, end: Uint8Array, present: readonly Uint8Array[]): void {
    const stretch = { start: textKey(start), end: textKey(end), present: new Set(present.map(key => textKey(key))) }
    if (this.#stretches.push(stretch) > stretchesMax) this.#stretches.shift()
  }

  has(key: Uint8Array): boolean {
    const name = textKey(key)
    const isIn = ({ start, end, present }: Stretch): boolean => start <= name && name < end && !present.has(name)
    return this.#keys.has(name) || this.#stretches.some(isIn)
  }
}
