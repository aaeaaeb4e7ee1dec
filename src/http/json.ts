/** Writes bigints as decimal strings, and bytes as hex. */
export const toJson = (value: unknown): string =>
  JSON.stringify(value, (_key, one: unknown) => {
    if (typeof one === 'bigint') return one.toString()
    if (one instanceof Uint8Array) return Buffer.from(one).toString('hex').toUpperCase()
    return one
  })
