type Value = Uint8Array | undefined

const keyText = (key: Uint8Array): string => {
  let text = ''
  for (const byte of key) text += String.fromCharCode(byte)
  return text
}

/**
 * The changes that the earlier operations of one entry made to CF default, layered over the engine. A deleted range is stored
 * as an interval, so its keys are never enumerated.
 */
export class Overlay {
  readonly #points = new Map<string, Value>()
  readonly #ranges: { readonly from: string; readonly to: string }[] = []

  set(key: Uint8Array, value: Value): void {
    this.#points.set(keyText(key), value)
  }

  /** [start, end); empty end = no bound. */
  deleteRange(start: Uint8Array, end: Uint8Array): void {
    const range = { from: keyText(start), to: keyText(end) }
    for (const key of this.#points.keys()) if (isIn(range, key)) this.#points.set(key, undefined)
    this.#ranges.push(range)
  }

  /** @param beneath reads the engine; called only if this entry has not written or deleted the key */
  get<T>(key: Uint8Array, beneath: (key: Uint8Array) => T): Value | T {
    const name = keyText(key)
    if (this.#points.has(name)) return this.#points.get(name)
    return this.#ranges.some(range => isIn(range, name)) ? undefined : beneath(key)
  }
}

const isIn = ({ from, to }: { readonly from: string; readonly to: string }, key: string): boolean =>
  key >= from && (to === '' || key < to)
