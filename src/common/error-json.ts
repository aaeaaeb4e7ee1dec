import { toHex } from './encoding/bytes.js'

/** Deeper values are left out. That also ends a cycle, which the reason of an aborted signal may contain. */
const depthMax = 5

/**
 * An error as `JSON.stringify` should show it. By itself that function omits the message, throws at a bigint, and writes bytes as an
 * object with a field for each.
 */
export function errorJson(error: Error, depth = 0): Record<string, unknown> {
  const { name, message, stack, cause } = error
  return fieldsJson({ ...error, name, message, cause, ...(depth === 0 && { stack }) }, depth)
}

const fieldsJson = (fields: object, depth: number): Record<string, unknown> =>
  Object.fromEntries(
    Object.entries(fields).flatMap(([name, value]) => (value === undefined ? [] : [[name, toJson(value, depth + 1)]])),
  )

function toJson(value: unknown, depth: number): unknown {
  if (typeof value === 'bigint' || typeof value === 'symbol') return String(value)
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return { hex: toHex(value) }
  if (depth > depthMax) return undefined
  if (value instanceof Error) return errorJson(value, depth)
  if (Array.isArray(value)) return value.map(item => toJson(item, depth + 1))
  const { toJSON } = value as { toJSON?: unknown }
  return typeof toJSON === 'function' ? toJson(toJSON.call(value), depth + 1) : fieldsJson(value, depth)
}
