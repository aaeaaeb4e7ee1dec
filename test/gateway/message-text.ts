/** For comparing the fast path with the general path. Bytes count by their content, and a field with its default counts as absent. */

export const text = (item: unknown): string =>
  JSON.stringify(item, function (this: Record<string, unknown>, name) {
    const one = this[name]
    return typeof one === 'bigint' ? `${one}n` : one instanceof Uint8Array ? one.join() : one
  })

/** The fields of a decoded message, without those that have their default. */
export function fieldsOf(item: unknown): unknown {
  if (Array.isArray(item)) return item.map(fieldsOf)
  if (typeof item !== 'object' || item === null || item instanceof Uint8Array) return item
  const isDefault = (one: unknown): boolean => !one || (one as { length?: number }).length === 0
  return Object.entries(item)
    .filter(([, one]) => !isDefault(one))
    .map(([name, one]) => [name, fieldsOf(one)])
    .sort()
}
