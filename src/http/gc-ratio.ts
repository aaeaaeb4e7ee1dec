/**
 * TiKV's setting `gc.ratio-threshold`, on a store's `/config`. A negative value pauses GC, as BR does for a point-in-time
 * restore. karst has no use for the ratio itself, so all other values mean the same.
 */
import { isObject, parseJson } from '../common/encoding/json.js'
import { ApiError, invalid } from '../common/http/api-error.js'
import type { BrGcPause } from '../backup/export/gc-pause.js'

const key = 'gc.ratio-threshold'
/** TiKV's default. */
const usualRatio = 1.1

export const gcRatioPage = async (pause: BrGcPause): Promise<Readonly<Record<string, number>>> => ({
  [key]: (await pause.isPaused()) ? -1 : usualRatio,
})

/** The value in a request that changes this setting alone, in flat or nested form. Otherwise undefined. */
export function gcRatioIn(body: string): unknown {
  const parsed = parseJson(body)
  let value = parsed.ok ? parsed.value : undefined
  const names: string[] = []
  while (isObject(value) && Object.keys(value).length === 1 && names.length < 2) {
    const [name, inner] = Object.entries(value)[0]!
    names.push(name.replaceAll('_', '-'))
    value = inner
  }
  return names.join('.') === key ? value : undefined
}

/** @throws ApiError */
export async function setGcRatio(pause: BrGcPause, value: unknown): Promise<void> {
  const ratio = value === null ? usualRatio : typeof value === 'string' && value.trim() !== '' ? Number(value) : value
  if (typeof ratio !== 'number' || !Number.isFinite(ratio))
    throw invalid(`${key} must be a number: a negative one pauses GC, and any other resumes it`)
  // TiKV goes by the sign.
  await pause.set(ratio < 0 || Object.is(ratio, -0)).catch((error: unknown) => {
    throw new ApiError('Unavailable', `${key} is kept by PD, and cannot be changed now: ${(error as Error).message}`)
  })
}
