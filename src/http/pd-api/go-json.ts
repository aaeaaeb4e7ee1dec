/** Formats values as TiKV's PD does, so that its Go clients can parse them. */
import { randomUUID } from 'node:crypto'

/** Marks bigints in the JSON text. It is random, so that no client-supplied string can contain it. */
const mark = randomUUID()
const marked = new RegExp(`"${mark}(\\d+)"`, 'g')

/** Formats JSON, indented because pd-ctl prints it unchanged. A bigint becomes an exact number: cluster ids and timestamps are uint64. */
export const goJson = (value: unknown): string =>
  JSON.stringify(value ?? null, (_name, one: unknown) => (typeof one === 'bigint' ? `${mark}${one}` : one), 2).replace(
    marked,
    '$1',
  )

export const mebibyte = 1 << 20
export const mibOf = (bytes: number): number => Math.ceil(bytes / mebibyte)
export const secondsOf = (ms: number): number => Math.floor(ms / 1_000)
export const timeText = (wallMs: number): string => new Date(wallMs).toISOString()

/** Formats a size as `1.5GiB`. */
export function sizeText(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
  return `${Number((bytes / 1024 ** power).toPrecision(4))}${units[power]}`
}

/** Formats a duration as `1h0m30s`. */
export function durationText(ms: number): string {
  if (ms < 1_000) return ms <= 0 ? '0s' : `${Math.round(ms)}ms`
  const hours = Math.floor(ms / 3_600_000)
  const minutes = Math.floor(ms / 60_000)
  return `${hours > 0 ? `${hours}h` : ''}${minutes > 0 ? `${minutes % 60}m` : ''}${Math.floor(ms % 60_000) / 1_000}s`
}
