import { err, ok, type Result } from '../result.js'

/** JSON.parse takes any depth, but JSON.stringify and all else that recurses would overflow the stack. */
const depthMax = 16

const isDeeperThan = (depth: number, value: unknown): boolean =>
  typeof value === 'object' &&
  value !== null &&
  (depth === 0 || Object.values(value).some(one => isDeeperThan(depth - 1, one)))

/** Parses untrusted JSON. @returns the value, or the reason why the text is invalid */
export function parseJson(text: string): Result<unknown, string> {
  try {
    const value: unknown = JSON.parse(text)
    return isDeeperThan(depthMax, value) ? err(`it is nested more than ${depthMax} deep`) : ok(value)
  } catch (error) {
    return err(error instanceof Error ? error.message : String(error))
  }
}

export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
