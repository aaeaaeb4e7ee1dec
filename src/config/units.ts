const durationUnits: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 7 * 86_400_000,
  // The longest month and year, so that a period that is kept never ends before the calendar's.
  mo: 31 * 86_400_000,
  y: 366 * 86_400_000,
}
const sizePrefixes = 'KMGTP'

/** `1m30s` → 90 000. A bare number has no unit and is refused: ms or s would be a guess. 0 is 0 in any unit. */
export function parseDurationMs(raw: unknown): number | undefined {
  if (raw === 0 || raw === '0') return 0
  if (typeof raw !== 'string') return undefined
  const text = raw.trim()
  if (!/^(\d+(\.\d+)?(ns|us|ms|mo|s|m|h|d|w|y))+$/.test(text)) return undefined
  let total = 0
  for (const [, number, unit] of text.matchAll(/(\d+(?:\.\d+)?)(ns|us|ms|mo|s|m|h|d|w|y)/g)) {
    total += Number(number) * (durationUnits[unit ?? ''] ?? 0)
  }
  return Number.isFinite(total) ? total : undefined
}

/** `96MiB` → 100 663 296; as in TiKV, `M` and `MB` mean the same as `MiB`. A bare whole number is bytes. */
export function parseBytes(raw: unknown): number | undefined {
  if (typeof raw === 'number') return Number.isSafeInteger(raw) && raw >= 0 ? raw : undefined
  if (typeof raw !== 'string') return undefined
  const match = /^(\d+(?:\.\d+)?)\s*(?:B|([KMGTP])(?:i?B)?)?$/.exec(raw.trim())
  if (match === null) return undefined
  const bytes = Math.round(Number(match[1]) * 1024 ** (match[2] === undefined ? 0 : sizePrefixes.indexOf(match[2]) + 1))
  return Number.isSafeInteger(bytes) ? bytes : undefined
}

export function formatDuration(ms: number): string {
  if (ms === 0) return '0s'
  for (const [unit, size] of [
    ['h', 3_600_000],
    ['m', 60_000],
    ['s', 1_000],
  ] as const) {
    if (ms % size === 0) return `${ms / size}${unit}`
  }
  return `${ms}ms`
}

/** 360 000 → `6 minutes`, in the largest unit up to days that gives a whole number. */
export function describeDuration(ms: number): string {
  const units = [
    ['day', 86_400_000],
    ['hour', 3_600_000],
    ['minute', 60_000],
    ['second', 1_000],
  ] as const
  const [name, size] = units.find(([, unitMs]) => ms % unitMs === 0) ?? ['millisecond', 1]
  return `${ms / size} ${name}${ms === size ? '' : 's'}`
}

export function formatBytes(bytes: number): string {
  for (const [unit, size] of [
    ['TiB', 2 ** 40],
    ['GiB', 1 << 30],
    ['MiB', 1 << 20],
    ['KiB', 1 << 10],
  ] as const) {
    if (bytes !== 0 && bytes % size === 0) return `${bytes / size}${unit}`
  }
  return `${bytes}B`
}
